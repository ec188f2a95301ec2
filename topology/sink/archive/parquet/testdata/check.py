"""Usage: check.py s3://BUCKET/PREFIX COUNT

Reads an archive with DuckDB, and compares every row with what newRecord in duckdb_linux_test.go has sent.
"""
import datetime
import sys

import duckdb
import s3fs

location, count = sys.argv[1], int(sys.argv[2])
db = duckdb.connect()
db.register_filesystem(s3fs.S3FileSystem())  # DuckDB's own S3 client is an extension, which it would have to download
db.execute(f"CREATE TABLE archive AS FROM read_parquet('{location}/**/*.parquet', hive_partitioning = true, filename = true)")


def micros(time):
    return (time - datetime.datetime(1970, 1, 1)) // datetime.timedelta(microseconds=1)


def expected(n):
    at = datetime.datetime(2026, 1, 1 + n % 3, 23, 59, 59)
    value = {
        "n": n, "customer": {"name": f"Zoë {n}", "address": None}, "items": None, "grid": None, "counts": None,
        "paid": None, "never": micros(datetime.datetime.min), "even": n % 2 == 0, "half": n / 2, "large": 2**64 - 1,
        "huge": str(n << 70), "raw": f'{{"n":{n}}}', "bytes": None,
        "props": None, "day": at.date().isoformat(), "unset": None, "window": {"Start": n, "End": n + 1},
    }
    if n % 4 == 0:
        value.update(items=[{"name": "a", "price": n}, {"name": "b", "price": None}], grid=[[1, -2], [], None, [3]],
                     counts={"x": 1, "y": 0}, paid=micros(at) + n, bytes=b"\x00\xff", props={"list": '["a",true]', "none": None})
        value["customer"]["address"] = {"city": "Oslo"}
    elif n % 4 == 1:
        value.update(items=[], counts={})
    elif n % 4 == 2:
        value = None
    return n, at.date(), micros(at), False, value


rows = db.execute("""
    SELECT key, date, epoch_us(time), provisional,
           CASE WHEN value IS NOT NULL THEN struct_update(value, paid := epoch_us(value.paid), never := epoch_us(value.never),
               "window" := {'Start': epoch_ms(value."window"."Start"), 'End': epoch_ms(value."window"."End")}) END
    FROM archive ORDER BY key""").fetchall()
assert len(rows) == count, f"found {len(rows)} of {count} records"
for n, row in enumerate(rows):
    assert row == expected(n), f"got {row}, want {expected(n)}"
ids, files = db.execute("SELECT count(DISTINCT id), count(DISTINCT filename) FROM archive").fetchone()
assert ids == count, f"found {ids} different ids"
print(f"DuckDB {duckdb.__version__} has found each of {count} records once, in {files} files")
