package main

// Faults of single Kafka requests:
//
//	late    the connection is reset, so the client repeats the request, and the first copy arrives later
//	repeat  the request passes, and arrives once more later
//	reject  the request gets a retriable error, and has no effect

import (
	"bytes"
	"encoding/binary"
	"io"
	"math/rand"
	"net"
	"regexp"
	"time"
)

const (
	apiProduce         = 0
	apiInitProducerID  = 22
	apiAddPartitions   = 24
	apiEndTxn          = 26
	apiWriteTxnMarkers = 27

	coordinatorLoading = 14
	longestDelay       = time.Second
)

var topicName = regexp.MustCompile(`\.(results|intents|wakeups|dead-letters)`)

// Reads one request, with its length.
func readRequest(from io.Reader) ([]byte, error) {
	request := make([]byte, 4)
	if _, err := io.ReadFull(from, request); err != nil {
		return nil, err
	}
	request = append(request, make([]byte, binary.BigEndian.Uint32(request))...)
	_, err := io.ReadFull(from, request[4:])
	return request, err
}

// Fetches and heartbeats are far more frequent than the requests of a transaction.
func isChosen(api uint16) bool {
	switch api {
	case apiProduce, apiInitProducerID, apiAddPartitions, apiEndTxn, apiWriteTxnMarkers:
		return rand.Intn(10) == 0
	}
	return rand.Intn(100) == 0
}

func (f *front) deliverLater(request []byte) {
	time.Sleep(time.Duration(rand.Float64() * rand.Float64() * float64(longestDelay)))
	server, err := net.DialTimeout("tcp", f.target, 5*time.Second)
	if err != nil {
		return
	}
	defer server.Close()
	server.SetDeadline(time.Now().Add(5 * time.Second))
	server.Write(request)
	server.Read(make([]byte, 4))
}

// The response of a coordinator that is still loading. A producer has no other request in flight.
func loadingResponse(request []byte, api uint16) []byte {
	version := binary.BigEndian.Uint16(request[6:])
	var tags []byte
	if api == apiInitProducerID && version >= 2 || api == apiEndTxn && version >= 3 {
		tags = []byte{0}
	}
	body := append(bytes.Clone(request[8:12]), tags...)
	body = append(body, 0, 0, 0, 0, 0, coordinatorLoading)
	if api == apiInitProducerID {
		body = append(body, bytes.Repeat([]byte{0xff}, 10)...) // no producer ID or epoch
	}
	body = append(body, tags...)
	return append(binary.BigEndian.AppendUint32(nil, uint32(len(body))), body...)
}

// Returns what the server gets instead of the request, which may be nothing.
func (f *front) disturb(request []byte, client net.Conn) []byte {
	f.lock.Lock()
	mode := f.mode
	f.lock.Unlock()
	api := binary.BigEndian.Uint16(request[4:])
	switch {
	case !isChosen(api):
	case mode == "late":
		go f.deliverLater(request)
		reset(client)
		return nil
	case mode == "repeat":
		go f.deliverLater(request)
	case mode == "reject" && api == apiProduce:
		if name := topicName.FindIndex(request); name != nil {
			request[name[1]-1] = '_' // as for a broker that has not heard of the topic yet
		}
	case mode == "reject" && (api == apiInitProducerID || api == apiEndTxn):
		client.Write(loadingResponse(request, api))
		return nil
	}
	return request
}

func (f *front) pipeRequests(client, server net.Conn, ended chan<- struct{}) {
	defer func() { ended <- struct{}{} }()
	for {
		request, err := readRequest(client)
		f.pace()
		if err != nil {
			return
		}
		if _, err := server.Write(f.disturb(request, client)); err != nil {
			return
		}
	}
}
