-- The tables and the random workload of TestResultsEqualSQLAfterKills, next to those of pgbench.
CREATE TYPE mood AS ENUM ('good', 'bad');
CREATE TABLE things (
    id int PRIMARY KEY, tid int NOT NULL, small smallint, big bigint, single real, double double precision, exact numeric(30, 8),
    price money, flag boolean, note text, code char(5), large text, blob bytea, day date, local timestamp, instant timestamptz,
    clock time, span interval, token uuid, document jsonb, raw json, numbers int[], words text[], mood mood, address inet, range int4range
);
ALTER TABLE things REPLICA IDENTITY FULL, ALTER large SET STORAGE EXTERNAL;
CREATE TABLE joined (LIKE things INCLUDING INDEXES, tbalance bigint);
CREATE TABLE totals (bucket int PRIMARY KEY, accounts bigint, balance bigint);

-- The history shows whether each change arrives exactly once, which the other tables would hide.
ALTER TABLE pgbench_history ADD id serial PRIMARY KEY;
CREATE TABLE deltas (id int, delta int);

CREATE FUNCTION below(n float) RETURNS bigint LANGUAGE sql AS 'SELECT floor(random() * n)';
CREATE FUNCTION maybe(v anyelement) RETURNS anyelement LANGUAGE sql AS 'SELECT CASE WHEN random() < 0.8 THEN v END';
CREATE FUNCTION word() RETURNS text LANGUAGE sql AS $$ SELECT substr(E'NULL,{"ü\\N\t\n''<😀 }', below(18)::int, below(6)::int) $$;
CREATE FUNCTION moment() RETURNS timestamptz LANGUAGE sql AS 'SELECT to_timestamp(random() * 1e10 - 5e9)';

CREATE FUNCTION add_thing(key bigint) RETURNS void LANGUAGE sql AS $$
    INSERT INTO things VALUES (
        key, below(12), maybe(below(65536) - 32768), maybe(below(9e18) - below(9e18)), maybe(random() * 10 ^ (below(40) - 20)),
        maybe(-random() * 10 ^ (below(600) - 300)), maybe(below(9e18) + random()::numeric), maybe((random() * 1e6 - 5e5)::numeric),
        maybe(random() < 0.5), maybe(word()), maybe(word()), maybe(repeat(md5(word()), below(150)::int)), maybe(convert_to(word(), 'UTF8')),
        maybe(moment()), maybe(moment()), maybe(moment()), maybe(moment()), maybe(make_interval(secs => random() * 1e7 - 5e6)),
        maybe(gen_random_uuid()), maybe(jsonb_build_object(word(), below(9e18))), maybe(json_build_array(word(), NULL)),
        maybe(ARRAY[[below(9), 1], [2, below(9)]]), maybe(ARRAY[word(), maybe(word())]), maybe('good'::mood),
        maybe('10.0.0.0'::inet + below(1e6)), maybe(int4range(0, below(5)::int))
    ) ON CONFLICT DO NOTHING
$$;

CREATE FUNCTION change_things() RETURNS void LANGUAGE plpgsql AS $$
DECLARE
    choice float := random();
    key int := below(200);
    other int := below(200);
BEGIN
    IF choice < 0.005 THEN
        TRUNCATE things;
        PERFORM add_thing(below(200)) FROM generate_series(1, 50);
    ELSIF choice < 0.01 THEN
        INSERT INTO pgbench_history (delta) SELECT generate_series(1, 2500);
    ELSIF choice < 0.4 THEN
        PERFORM add_thing(key);
    ELSIF choice < 0.7 THEN
        UPDATE things SET tid = below(12), note = maybe(word()) WHERE id = key;
    ELSIF choice < 0.85 THEN
        UPDATE things SET id = other WHERE id = key AND NOT EXISTS (SELECT FROM things WHERE id = other);
    ELSE
        DELETE FROM things WHERE id = key;
    END IF;
END
$$;

SELECT add_thing(n) FROM generate_series(1, 100) n;
