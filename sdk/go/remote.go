package holdfast

// This file connects to a pod's TCP address, and ends the connection when the pod falls silent.

import (
	"bufio"
	"bytes"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"os"
	"strings"
	"time"

	"holdfast.local/holdfast/internal/jsonvalue"
)

const connectTime = 10 * time.Second

type remoteConn struct {
	net.Conn
	raw     net.Conn
	reader  *bufio.Reader
	silence time.Duration
}

func (c *remoteConn) Read(buffer []byte) (int, error) {
	_ = c.SetReadDeadline(time.Now().Add(c.silence)) // it fails only if the read does too
	n, err := c.reader.Read(buffer)
	if err != nil {
		c.Close()
	}
	return n, err
}

// Close does not wait to say goodbye, as TLS would.
func (c *remoteConn) Close() error { return c.raw.Close() }

// dial takes the path of a Unix socket, tcp://HOST:PORT or tls://HOST:PORT.
func dial(address string) (net.Conn, error) {
	scheme, hostPort, found := strings.Cut(address, "://")
	if !found || scheme != "tcp" && scheme != "tls" {
		return net.Dial("unix", address)
	}
	raw, err := net.DialTimeout("tcp", hostPort, connectTime)
	if err != nil {
		return nil, err
	}
	c := &remoteConn{Conn: raw, raw: raw}
	defer time.AfterFunc(connectTime, func() { raw.Close() }).Stop()
	if scheme == "tls" {
		c.Conn, err = secure(raw, hostPort)
	}
	if err == nil {
		err = c.authenticate()
	}
	if err != nil {
		raw.Close()
		return nil, err
	}
	return c, nil
}

func secure(raw net.Conn, hostPort string) (net.Conn, error) {
	config := &tls.Config{}
	config.ServerName, _, _ = net.SplitHostPort(hostPort)
	if file := os.Getenv("HOLDFAST_WORKER_CA_FILE"); file != "" {
		text, err := os.ReadFile(file)
		if config.RootCAs = x509.NewCertPool(); !config.RootCAs.AppendCertsFromPEM(text) {
			return nil, errors.Join(errors.New("HOLDFAST_WORKER_CA_FILE has no PEM certificate"), err)
		}
	}
	client := tls.Client(raw, config)
	err := client.Handshake()
	if failed, ok := err.(*net.OpError); ok { // its local port would make every attempt a new problem to log
		err = fmt.Errorf("the TLS handshake failed: %w", failed.Err)
	}
	return client, err
}

func (c *remoteConn) authenticate() error {
	token := map[string]any{"token": strings.TrimSpace(os.Getenv("HOLDFAST_WORKER_TOKEN")), "now_ms": time.Now().UnixMilli()}
	fmt.Fprintf(c, "0 token %s\n", jsonvalue.Must(token))
	c.reader = bufio.NewReader(c.Conn)
	line, _ := c.reader.ReadSlice('\n')
	var times struct {
		SilenceMS int64 `json:"silence_ms"`
	}
	if body, ok := bytes.CutPrefix(line, []byte("0 accepted ")); !ok || json.Unmarshal(body, &times) != nil {
		return errors.New("the pod did not accept the connection; check HOLDFAST_WORKER_TOKEN, and tcp:// or tls://")
	}
	c.silence = time.Duration(times.SilenceMS) * time.Millisecond
	return nil
}
