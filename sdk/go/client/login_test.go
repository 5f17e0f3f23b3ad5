package client

import (
	"encoding/binary"
	"errors"
	"io"
	"net"
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
	"github.com/twmb/franz-go/pkg/sasl/plain"

	"holdfast.local/holdfast"
)

// refuseLogin speaks as much of Kafka's protocol as a failed login needs.
func refuseLogin(conn net.Conn) {
	defer conn.Close()
	for {
		var size int32
		if binary.Read(conn, binary.BigEndian, &size) != nil {
			return
		}
		request := make([]byte, size)
		if _, err := io.ReadFull(conn, request); err != nil {
			return
		}
		var response kmsg.Response
		switch kmsg.Key(binary.BigEndian.Uint16(request)) {
		case kmsg.ApiVersions:
			versions := kmsg.NewPtrApiVersionsResponse()
			for _, key := range []kmsg.Key{kmsg.Produce, kmsg.Metadata, kmsg.InitProducerID, kmsg.SASLHandshake, kmsg.SASLAuthenticate} {
				versions.ApiKeys = append(versions.ApiKeys, kmsg.ApiVersionsResponseApiKey{ApiKey: key.Int16(), MaxVersion: 1})
			}
			response = versions
		case kmsg.SASLHandshake:
			response = &kmsg.SASLHandshakeResponse{SupportedMechanisms: []string{"PLAIN"}}
		default:
			response = &kmsg.SASLAuthenticateResponse{ErrorCode: kerr.SaslAuthenticationFailed.Code}
		}
		response.SetVersion(int16(binary.BigEndian.Uint16(request[2:])))
		body := response.AppendTo(request[4:8:8]) // after the correlation ID
		if _, err := conn.Write(append(binary.BigEndian.AppendUint32(nil, uint32(len(body))), body...)); err != nil {
			return
		}
	}
}

func TestAWrongPasswordIsReportedInsteadOfATimeout(t *testing.T) {
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer listener.Close()
	go func() {
		for conn, err := listener.Accept(); err == nil; conn, err = listener.Accept() {
			go refuseLogin(conn)
		}
	}()
	login := kgo.SASL(plain.Auth{User: "client", Pass: "wrong"}.AsMechanism())
	c, err := New(Config{Brokers: []string{listener.Addr().String()}, Kafka: []kgo.Opt{login}})
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	_, submitted := Submit(t.Context(), c, holdfast.TaskNamed[struct{}, int]("echo"), struct{}{})
	for _, err := range []error{submitted, c.Cancel(t.Context(), "t", "")} {
		if !errors.Is(err, kerr.SaslAuthenticationFailed) {
			t.Errorf("got %v", err)
		}
	}
}
