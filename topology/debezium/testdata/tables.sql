-- The tables of the guide, one with all common types of columns, and one with the changes that cannot be read.
CREATE TABLE customers (id bigint PRIMARY KEY, name text NOT NULL, city text, email text);
CREATE TABLE orders (id bigint PRIMARY KEY, customer_id bigint NOT NULL, total numeric(12,2), placed_at timestamptz NOT NULL);
CREATE TABLE odd (shop text, id integer, until timestamp, since date, t text, b bytea, j jsonb, i integer[], u uuid[], PRIMARY KEY (shop, id));
ALTER TABLE odd ALTER t SET STORAGE EXTERNAL, ALTER b SET STORAGE EXTERNAL, ALTER j SET STORAGE EXTERNAL, ALTER i SET STORAGE EXTERNAL,
    ALTER u SET STORAGE EXTERNAL;

CREATE EXTENSION hstore;
CREATE TYPE mood AS ENUM ('sad', 'glad');
CREATE TABLE kinds (
    id integer PRIMARY KEY,
    a_bool boolean, a_smallint smallint, a_bigint bigint, a_real real, a_double double precision,
    a_numeric numeric(30,4), any_numeric numeric, a_money money,
    a_text text, a_varchar varchar(20) DEFAULT 'none', a_char char(3), a_bytea bytea, a_uuid uuid, a_json json, a_jsonb jsonb,
    a_date date, a_time time, a_time3 time(3), a_timetz timetz,
    a_timestamp timestamp, a_timestamp3 timestamp(3), a_timestamptz timestamptz, an_interval interval,
    an_enum mood, an_inet inet, a_range int4range, an_hstore hstore,
    integers integer[], texts text[], numerics numeric(10,2)[], uuids uuid[], timestamps timestamptz[]
);
INSERT INTO kinds VALUES
    (1, true, -32768, 9007199254740993, 0.1, 0.1, 12345678901234567890123456.7891, 12.345, 1234.56,
     'Grüße "☃"', 'x', 'ab', '\x00ff80', '6ba7b810-9dad-11d1-80b4-00c04fd430c8', '{"a": [1, 2.50]}', '{"n": 9007199254740993}',
     '2026-01-02', '23:59:59.999999', '01:02:03.004', '10:00:00.5+00',
     '2026-01-02 03:04:05.678901', '2026-01-02 03:04:05.678', '2026-01-02 03:04:05.678901+02', '26:03:04.000005',
     'glad', '10.0.0.1/8', '[1,5)', 'a=>1', '{1,NULL,3}', '{"a b",""}', '{1.50,-0.01}', '{6ba7b810-9dad-11d1-80b4-00c04fd430c8}', '{2026-01-02 03:04:05+00}'),
    (2, false, 0, -1, -3e38, 1e-300, -0.0001, -100000000000000000000.000000000000000000001, -0.01,
     '', '', '', '', '00000000-0000-0000-0000-000000000000', 'null', '"text"',
     '1899-12-31', '24:00:00', '00:00:00', '00:00:00+00',
     '1969-12-31 23:59:59.999999', '0001-01-01 00:00:00', '9999-12-31 23:59:59+00', '-00:00:01',
     'sad', '::1', 'empty', '', '{}', '{}', '{}', '{}', '{}');
INSERT INTO kinds (id, a_varchar) VALUES (3, NULL);
