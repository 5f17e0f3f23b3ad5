// Pools that refuse a second connection to a transactional tool.

package holdfastsql

import (
	"context"
	"database/sql"
	"database/sql/driver"
	"fmt"
	"io"
	"sync"

	"holdfast.local/holdfast/internal/appdb"
)

var pools sync.Map // *connector by *sql.DB, until that is closed

// Open is [sql.Open] for a pool that fails a transactional tool which takes a second connection from it. Use it
// throughout the application. The caller closes it. In [sql.Conn.Raw], the method Unwrap() driver.Conn returns the
// driver's own connection.
func Open(driverName, dataSourceName string) (*sql.DB, error) {
	plain, err := sql.Open(driverName, dataSourceName) // the only way to look up a driver; it does not connect
	if err != nil {
		return nil, err
	}
	defer plain.Close()
	var source driver.Connector = byName{plain.Driver(), dataSourceName}
	if opener, ok := plain.Driver().(driver.DriverContext); ok {
		if source, err = opener.OpenConnector(dataSourceName); err != nil {
			return nil, err
		}
	}
	return OpenDB(source), nil
}

// OpenDB is [Open] with a connector, like [sql.OpenDB].
func OpenDB(source driver.Connector) *sql.DB {
	c := &connector{Connector: source, released: sync.NewCond(new(sync.Mutex))}
	c.db = sql.OpenDB(c)
	pools.Store(c.db, c)
	return c.db
}

type byName struct {
	driver driver.Driver
	name   string
}

func (b byName) Connect(context.Context) (driver.Conn, error) { return b.driver.Open(b.name) }
func (b byName) Driver() driver.Driver                        { return b.driver }

type connector struct {
	driver.Connector
	db       *sql.DB
	guard    appdb.Guard
	released *sync.Cond
	reserved int // by the transactions of tools
}

// reserve keeps tools from holding every connection. db.Exec in their functions would then wait for ever, because the
// guard can refuse only a connection that the pool has found.
func (c *connector) reserve() (release func()) {
	c.released.L.Lock()
	defer c.released.L.Unlock()
	for limit := c.db.Stats().MaxOpenConnections; limit > 1 && c.reserved >= limit-1; {
		c.released.Wait()
	}
	c.reserved++
	return sync.OnceFunc(func() {
		c.released.L.Lock()
		defer c.released.L.Unlock()
		c.reserved--
		c.released.Broadcast()
	})
}

func (c *connector) Connect(ctx context.Context) (driver.Conn, error) {
	opened, err := c.Connector.Connect(ctx)
	if err != nil {
		return nil, err
	}
	modern, ok := opened.(contextConn)
	if !ok {
		_ = opened.Close()
		return nil, fmt.Errorf("holdfastsql: the driver %T does not support contexts; upgrade it", c.Driver())
	}
	return &conn{contextConn: modern, guard: &c.guard}, nil
}

func (c *connector) Close() error {
	pools.Delete(c.db)
	if closer, ok := c.Connector.(io.Closer); ok {
		return closer.Close()
	}
	return nil
}
