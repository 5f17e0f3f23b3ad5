// Stands before servers and passes bytes on, or does not: a network that has faults. A process of its own, so that nothing else
// that a test does holds up what passes.
//
//	front NAME=PORT:TARGET …     listens on the loopback PORT for the server at TARGET; says `ready` when it listens to all
//
// On standard input, a line each, answered by `ok`: NAME pass, NAME refuse (new connections are reset), NAME blackhole (nothing
// passes, not even an end), NAME slow MS (in each direction), NAME cut (what is there is reset). It ends when its input ends.
// A NAME that begins with kafka also takes late, repeat and reject; see kafka.go.
package main

import (
	"bufio"
	"fmt"
	"net"
	"os"
	"strconv"
	"strings"
	"sync"
	"time"
)

type front struct {
	target string
	kafka  bool

	lock  sync.Mutex
	mode  string
	delay time.Duration
	light chan struct{} // closed while things pass
	links map[*link]struct{}
}

type link struct{ client, server net.Conn }

func reset(conn net.Conn) {
	if conn != nil {
		conn.(*net.TCPConn).SetLinger(0)
		conn.Close()
	}
}

// Returns when something may pass.
func (f *front) pace() {
	f.lock.Lock()
	light, delay := f.light, f.delay
	f.lock.Unlock()
	<-light
	time.Sleep(delay)
}

func (f *front) pipe(from, to net.Conn, ended chan<- struct{}) {
	defer func() { ended <- struct{}{} }()
	buffer := make([]byte, 1<<16)
	for {
		n, err := from.Read(buffer)
		f.pace()
		if n > 0 {
			if _, err := to.Write(buffer[:n]); err != nil {
				return
			}
		}
		if err != nil {
			return
		}
	}
}

func (f *front) serve(client net.Conn) {
	f.lock.Lock()
	refused := f.mode == "refuse"
	l := &link{client: client}
	f.links[l] = struct{}{}
	f.lock.Unlock()
	defer func() {
		f.lock.Lock()
		delete(f.links, l)
		f.lock.Unlock()
	}()
	if refused {
		reset(client)
		return
	}
	f.pace()
	server, err := net.DialTimeout("tcp", f.target, 5*time.Second)
	if err != nil {
		client.Close()
		return
	}
	f.lock.Lock()
	l.server = server
	f.lock.Unlock()
	ended := make(chan struct{}, 2)
	if f.kafka {
		go f.pipeRequests(client, server, ended)
	} else {
		go f.pipe(client, server, ended)
	}
	go f.pipe(server, client, ended)
	<-ended
	client.Close()
	server.Close()
	<-ended
}

func (f *front) cut() {
	f.lock.Lock()
	defer f.lock.Unlock()
	for l := range f.links {
		reset(l.client)
		reset(l.server)
	}
}

func (f *front) set(mode string, delay time.Duration) {
	f.lock.Lock()
	defer f.lock.Unlock()
	if f.mode == "blackhole" {
		close(f.light)
	}
	if mode == "blackhole" {
		f.light = make(chan struct{})
	}
	f.mode, f.delay = mode, delay
}

func (f *front) obey(words []string) error {
	switch {
	case len(words) == 1 && words[0] == "cut":
		f.cut()
	case len(words) == 1 && (words[0] == "pass" || words[0] == "refuse" || words[0] == "blackhole"):
		f.set(words[0], 0)
	case len(words) == 1 && f.kafka && (words[0] == "late" || words[0] == "repeat" || words[0] == "reject"):
		f.set(words[0], 0)
	case len(words) == 2 && words[0] == "slow":
		ms, err := strconv.ParseFloat(words[1], 64)
		if err != nil {
			return err
		}
		f.set("slow", time.Duration(ms*float64(time.Millisecond)))
	default:
		return fmt.Errorf("no such command: %s", strings.Join(words, " "))
	}
	return nil
}

func listen(address, target string, kafka bool) (*front, error) {
	listener, err := net.Listen("tcp", address)
	if err != nil {
		return nil, err
	}
	light := make(chan struct{})
	close(light)
	f := &front{target: target, kafka: kafka, mode: "pass", light: light, links: map[*link]struct{}{}}
	go func() {
		for {
			client, err := listener.Accept()
			if err != nil { // too many at a time
				fmt.Fprintln(os.Stderr, "front:", err)
				time.Sleep(100 * time.Millisecond)
				continue
			}
			go f.serve(client)
		}
	}()
	return f, nil
}

func main() {
	fronts := map[string]*front{}
	for _, argument := range os.Args[1:] {
		name, place, _ := strings.Cut(argument, "=")
		port, target, found := strings.Cut(place, ":")
		f, err := listen("127.0.0.1:"+port, "127.0.0.1:"+target, strings.HasPrefix(name, "kafka"))
		if err != nil || !found {
			fmt.Fprintln(os.Stderr, "front:", argument, err)
			os.Exit(2)
		}
		fronts[name] = f
	}
	fmt.Println("ready")
	for input := bufio.NewScanner(os.Stdin); input.Scan(); {
		words := strings.Fields(input.Text())
		if len(words) < 2 || fronts[words[0]] == nil {
			fmt.Println("no such front:", input.Text())
		} else if err := fronts[words[0]].obey(words[1:]); err != nil {
			fmt.Println(err)
		} else {
			fmt.Println("ok")
		}
	}
}
