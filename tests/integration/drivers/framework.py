"""An application on psycopg 3, asyncpg, SQLAlchemy or Django. lib/features/frameworks.py describes the arguments and the output."""
import asyncio
import itertools
import socket
import sys
import time

PAUSE_S = 0.2
LOCKED = "SELECT count(*) FROM pg_locks WHERE locktype = 'advisory' AND objid = 7 AND pid = pg_backend_pid()"


def psycopg_app(text):
    import psycopg
    connections = {}

    def transaction(n):
        if n % 2 not in connections or connections[n % 2].closed:
            connections[n % 2] = eval(text, {"psycopg": psycopg})
        with connections[n % 2].transaction():
            connections[n % 2].execute("INSERT INTO t VALUES (%s)", (n,))
            assert connections[n % 2].execute("SELECT name FROM item WHERE id = %s", (1,)).fetchall() == [("tea",)]

    def migrate(width):
        with eval(text, {"psycopg": psycopg}) as conn:
            conn.autocommit = True
            conn.execute("SELECT pg_advisory_lock(7)")
            conn.execute(f"ALTER TABLE item ALTER name TYPE varchar({width})")
            assert conn.execute(LOCKED).fetchone() == (1,)
    return transaction, migrate


def asyncpg_app(text):
    import asyncpg
    loop, pools = asyncio.new_event_loop(), []

    async def pool():
        if not pools:
            pools.append(await eval(text, {"asyncpg": asyncpg, "asyncio": asyncio, "socket": socket}))
        return pools[0]

    async def transaction(n):
        async with (await pool()).acquire() as conn:
            assert await conn.fetchval("SELECT name FROM item WHERE id = $1", 1) == "tea"
            async with conn.transaction():
                await conn.execute("INSERT INTO t VALUES ($1)", n)

    async def migrate(width):
        async with (await pool()).acquire() as conn:
            await conn.execute("SELECT pg_advisory_lock(7)")
            await conn.execute(f"ALTER TABLE item ALTER name TYPE varchar({width})")
            assert await conn.fetchval(LOCKED) == 1
    return lambda n: loop.run_until_complete(transaction(n)), lambda width: loop.run_until_complete(migrate(width))


def sqlalchemy_app(text):
    import sqlalchemy as sa
    engine = sa.create_engine(text, pool_pre_ping=True)

    def transaction(n):
        with engine.begin() as conn:
            conn.execute(sa.table("t", sa.column("n")).insert().values(n=n))
            assert conn.scalar(sa.text("SELECT name FROM item WHERE id = :id"), {"id": 1}) == "tea"

    def migrate(width):
        from alembic.migration import MigrationContext
        from alembic.operations import Operations
        with engine.begin() as conn:
            Operations(MigrationContext.configure(conn)).alter_column("item", "name", type_=sa.String(width))
    return transaction, migrate


def django_app(text):
    import django
    from django.conf import settings
    from django.db import close_old_connections, connection, models
    from django.db.transaction import atomic
    settings.configure(DATABASES={"default": eval(text, {})}, USE_TZ=True)
    django.setup()

    def model(table, **fields):
        return type(table, (models.Model,), {"__module__": __name__, "Meta": type("Meta", (), {"app_label": "shop", "db_table": table}), **fields})
    item = model("item", id=models.IntegerField(primary_key=True), name=models.CharField(max_length=20))
    written = model("t", n=models.BigIntegerField(primary_key=True))

    def transaction(n):
        # Django does this for each request. Outside of a transaction, iterator() would leave a cursor on the server connection.
        close_old_connections()
        assert [row.name for row in item.objects.iterator(chunk_size=1)] == ["tea"]
        with atomic():
            written.objects.create(n=n)

    def migrate(width):
        wider = models.CharField(max_length=width)
        wider.set_attributes_from_name("name")
        with connection.schema_editor() as editor:
            editor.alter_field(item, item._meta.get_field("name"), wider)
    return transaction, migrate


def main(framework, text, number, task="serve"):
    transaction, migrate = globals()[framework + "_app"](text)
    if task == "migrate":
        return migrate(int(number))
    for n in itertools.count(int(number)):
        try:
            transaction(n)
            print("commit", int(time.time() * 1000), n, flush=True)
        except Exception as e:
            print("error", int(time.time() * 1000), *repr(e).split(), flush=True)
        time.sleep(PAUSE_S)


if __name__ == "__main__":
    main(*sys.argv[1:])
