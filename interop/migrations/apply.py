"""Applies a file of SQL as a migration of Alembic or Django, to the database in libpq's variables.

Usage: apply.py alembic|alembic_ddl|alembic_driver|django FILE
"""

import os
import sys
from pathlib import Path

import django
import sqlalchemy
from alembic.migration import MigrationContext
from alembic.operations import Operations
from django.conf import settings
from django.db import connection, migrations
from django.db.migrations.state import ProjectState


def apply_with_alembic(way: str, sql: str) -> None:
    with sqlalchemy.create_engine("postgresql+psycopg://").begin() as bind:
        op = Operations(MigrationContext.configure(bind))
        if way == "alembic_driver":
            op.get_bind().exec_driver_sql(sql)
        elif way == "alembic_ddl":
            op.execute(sqlalchemy.DDL(sql))
        else:
            op.execute(sql)


def apply_with_django(sql: str) -> None:
    database = {"ENGINE": "django.db.backends.postgresql", "NAME": os.environ["PGDATABASE"]}
    settings.configure(DATABASES={"default": database})
    django.setup()

    migration = migrations.Migration("0001_dunlin", "app")
    migration.operations = [migrations.RunSQL(sql)]
    with connection.schema_editor() as editor:
        migration.apply(ProjectState(), editor)


if __name__ == "__main__":
    text = Path(sys.argv[2]).read_text(encoding="utf-8")
    if sys.argv[1] == "django":
        apply_with_django(text)
    else:
        apply_with_alembic(sys.argv[1], text)
