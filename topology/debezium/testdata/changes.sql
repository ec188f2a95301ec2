-- Random changes of the tables of the guide, also of their primary and foreign keys.
DO $$
DECLARE n bigint; other bigint;
BEGIN
    FOR step IN 1..600 LOOP
        n := floor(random() * 60);
        other := floor(random() * 20);
        CASE floor(random() * 10)
        WHEN 0, 1 THEN
            INSERT INTO customers VALUES (other, md5(random()::text), (ARRAY['Rome', 'Köln', NULL])[1 + n % 3])
            ON CONFLICT (id) DO UPDATE SET name = excluded.name, city = excluded.city;
        WHEN 2 THEN DELETE FROM customers WHERE id = n;
        WHEN 3 THEN DELETE FROM orders WHERE id = n;
        WHEN 4 THEN UPDATE orders SET customer_id = other WHERE id = n;
        WHEN 5 THEN UPDATE orders SET id = other WHERE id = n AND other NOT IN (SELECT id FROM orders);
        ELSE
            INSERT INTO orders VALUES (n, other, CASE WHEN n % 7 > 0 THEN random() * 2e9 - 1e9 END, now() - random() * interval '100 years')
            ON CONFLICT (id) DO UPDATE SET total = excluded.total, placed_at = excluded.placed_at;
        END CASE;
        COMMIT;
    END LOOP;
END $$;
