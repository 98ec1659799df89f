"""SQLAlchemy with relationships and reflection, and a migration that Alembic generates."""

import sqlalchemy as sa
from alembic.autogenerate import compare_metadata, produce_migrations
from alembic.migration import MigrationContext
from alembic.operations import Operations
from sqlalchemy.dialects.postgresql import JSONB
from sqlalchemy.orm import Session, declarative_base, joinedload, relationship

Base = declarative_base()


class Author(Base):
    __tablename__ = "authors"
    id = sa.Column(sa.Integer, primary_key=True)
    name = sa.Column(sa.String(20), unique=True, comment="in full")
    books = relationship("Book", back_populates="author", passive_deletes="all")
    __table_args__ = (sa.Index("by_name", sa.func.lower(name), postgresql_where=id > 0),)


class Book(Base):
    __tablename__ = "books"
    id = sa.Column(sa.BigInteger, sa.Identity(), primary_key=True)
    author_id = sa.Column(sa.ForeignKey("authors.id", ondelete="CASCADE"), index=True)
    state = sa.Column(sa.Enum("draft", "printed", name="state"), server_default="draft")
    facts = sa.Column(JSONB)
    author = relationship(Author, back_populates="books")


def migrate(db, wanted):
    context = MigrationContext.configure(db, opts={"compare_server_default": True})
    for step in produce_migrations(context, wanted).upgrade_ops.ops:
        for operation in getattr(step, "ops", [step]):
            Operations(context).invoke(operation)
    assert compare_metadata(context, wanted) == []


engine = sa.create_engine("postgresql+psycopg://")
with engine.begin() as db:
    migrate(db, Base.metadata)

with Session(engine) as session, session.begin():
    session.add_all(Author(name=it, books=[Book(facts={"by": it}), Book()]) for it in "ab")
    query = sa.select(Book).where(Book.facts["by"].astext == "b").options(joinedload(Book.author))
    book = session.scalars(query).one()
    assert (book.state, book.author.name, len(book.author.books)) == ("draft", "b", 2)
    session.delete(book.author)
    assert session.query(Book).count() == 2

with engine.begin() as db:
    reflected = sa.MetaData()
    books = sa.Table("books", reflected, autoload_with=db)
    assert books.c.state.type.enums == ["draft", "printed"]
    books.c.author_id.type, books.c.author_id.nullable = sa.BigInteger(), False
    books.append_column(sa.Column("pages", sa.Integer, server_default="7"))
    migrate(db, reflected)
    assert db.scalar(sa.func.sum(books.c.pages)) == 14
    migrate(db, Base.metadata)
