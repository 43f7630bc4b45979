"""An application on libpq. lib/features/drivers.py describes the arguments and the output."""
import contextlib
import itertools
import sys
import time

import psycopg2

PAUSE_S = 0.05


def main(string: str, first: str) -> None:
    numbers = itertools.count(int(first))
    while True:
        try:
            with contextlib.closing(psycopg2.connect(string)) as conn:
                for n in numbers:
                    conn.cursor().execute("INSERT INTO t VALUES (%s)", (n,))
                    conn.commit()
                    print("commit", int(time.time() * 1000), n, flush=True)
                    time.sleep(PAUSE_S)
        except psycopg2.Error as e:
            print("error", int(time.time() * 1000), *str(e).split(), flush=True)
        time.sleep(PAUSE_S)


if __name__ == "__main__":
    main(*sys.argv[1:])
