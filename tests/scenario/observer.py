"""The connection on which a scenario polls the database. A psql process for each poll would cost more than the pods."""

import select

from language import SceneError
from psycopg import OperationalError, pq

TIMEOUT_S = 30


class Observer:
    def __init__(self):
        self.connection = self.dsn = None

    def query(self, dsn, sql):
        """Returns what `psql -At` prints. Reconnects first if the server has changed or has closed the connection."""
        try:
            if dsn != self.dsn or self._readable(0):
                self.close()
                self.connection, self.dsn = pq.PGconn.connect(f"{dsn}?connect_timeout={TIMEOUT_S}".encode()), dsn
                if self.connection.status != pq.ConnStatus.OK:
                    raise OperationalError(self.connection.get_error_message())
            self.connection.send_query(sql.encode())
            return b"\n".join(self._rows()).decode().strip()
        except OperationalError as error:
            self.close()
            raise SceneError(f"SQL failed: {error}\n{sql}") from None

    def close(self):
        if self.connection:
            self.connection.finish()
        self.connection = self.dsn = None

    def _readable(self, timeout):
        return select.select([self.connection.socket], [], [], timeout)[0]

    def _rows(self):
        while True:
            while self.connection.is_busy():
                if not self._readable(TIMEOUT_S):
                    raise OperationalError(f"no response within {TIMEOUT_S} s")
                self.connection.consume_input()
            if (result := self.connection.get_result()) is None:
                return
            if result.status == pq.ExecStatus.FATAL_ERROR:
                raise OperationalError(result.get_error_message())
            for row in range(result.ntuples):
                yield b"|".join(result.get_value(row, column) or b"" for column in range(result.nfields))
