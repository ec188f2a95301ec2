CREATE TABLE customers (id bigint PRIMARY KEY, name text NOT NULL, city text NOT NULL);
CREATE TABLE orders (id bigint PRIMARY KEY, customer_id bigint NOT NULL, total numeric(12, 2) NOT NULL);

-- Without this, an update of a customer's city would omit the name if the name is large.
ALTER TABLE customers REPLICA IDENTITY FULL;

INSERT INTO customers VALUES (1, 'Ada', 'London'), (2, 'Grace', 'New York');
INSERT INTO orders VALUES (10, 1, 12.50), (11, 1, 7.25), (12, 2, 99.99);
