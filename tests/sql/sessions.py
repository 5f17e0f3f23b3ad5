"""Reuses server sessions between tests.

A new backend spends far longer compiling and planning holdfast's functions than a typical test spends running them.
"""

import contextlib
import queue

import psycopg
from database import Database

# DISCARD ALL, except for plans and prepared statements.
RESET = """SET SESSION AUTHORIZATION DEFAULT; RESET ROLE; RESET ALL; CLOSE ALL; UNLISTEN *; DISCARD TEMP; DISCARD SEQUENCES;
           SELECT pg_advisory_unlock_all(), pg_stat_force_next_flush()"""
MAX_IDLE = 8


class Session(Database):
    def __init__(self, pool, connection):
        super().__init__(pool.dsn, connection=connection)
        self.pool = pool

    def another(self):
        return self.pool.borrow()

    def close(self):
        connection, self.connection = self.connection, None
        if connection:
            self.pool.put(connection)


class SessionPool:
    def __init__(self, dsn):
        self.dsn, self.idle, self.borrowed = dsn, queue.LifoQueue(MAX_IDLE), []

    def borrow(self):
        try:
            session = Session(self, self.idle.get_nowait())
        except queue.Empty:
            session = Session(self, None)
        self.borrowed.append(session)
        return session

    def put(self, connection):
        if connection.info.transaction_status == psycopg.pq.TransactionStatus.IDLE:
            with contextlib.suppress(psycopg.OperationalError, queue.Full):
                connection.execute(RESET)
                list(connection.notifies(timeout=0))
                self.idle.put_nowait(connection)
                return
        connection.close()

    def reclaim(self):
        while self.borrowed:
            self.borrowed.pop().close()

    def close(self):
        while not self.idle.empty():
            self.idle.get().close()
