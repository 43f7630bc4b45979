"""One application for each framework, with the text that create-app prints for it. The programs are in tests/integration/drivers.
With the text and a number, each behaves as those of drivers.py do, and also reads the table item.
With the further argument "migrate", it widens item.name to that number in the framework's own way, and exits."""
import os
import subprocess

from features.drivers import BUILT, JAVA, SOURCES

JARS = ":".join([BUILT + "/usr/share/java/postgresql.jar"] + [f"/usr/share/java/{name}.jar" for name in ("HikariCP", "slf4j-api", "slf4j-nop")])
TABLES = ("CREATE TABLE t (n bigint); CREATE TABLE item (id int PRIMARY KEY, name varchar(20), keeps interval);"
          " INSERT INTO item VALUES (1, 'tea', '3 days')")


def programs(directory: str) -> dict[str, list[str]]:
    subprocess.run(["javac", "-cp", JARS, "-d", directory, SOURCES + "/Pool.java"], check=True, timeout=300)
    return {**{name: ["/usr/bin/python3", SOURCES + "/framework.py", name] for name in ("psycopg", "asyncpg", "sqlalchemy", "django")},
            "rails": ["ruby", SOURCES + "/framework.rb"], "hikaricp": [*JAVA, "-cp", f"{directory}:{JARS}", "Pool"]}


def migrate(program: list[str], text: str, width: int, directory: str) -> None:
    done = subprocess.run([*program, text, str(width), "migrate"], cwd=directory, env={"PATH": os.environ["PATH"], "LANG": "C.UTF-8"},
                          capture_output=True, text=True, timeout=300)
    assert done.returncode == 0, f"{text}: {done.stdout}{done.stderr}"
