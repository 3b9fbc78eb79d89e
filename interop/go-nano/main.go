// A node of a nano cluster for tests: a gate, a backend, or both. It prints its events as JSON lines.
package main

import (
	"encoding/json"
	"errors"
	"flag"
	"log"
	"os"
	"strings"
	"sync"
	"time"

	"github.com/lonng/nano"
	"github.com/lonng/nano/component"
	"github.com/lonng/nano/session"
)

func main() {
	listen := flag.String("listen", "", "where other nodes reach this one")
	label := flag.String("label", "node", "what people call it")
	master := flag.String("master", "", "address of the master; none: this node is the master")
	client := flag.String("client", "", "where clients connect, over TCP; none: this node is no gate")
	service := flag.String("service", "", "name of the service of this node; none: it has none")
	heartbeat := flag.Duration("heartbeat", 30*time.Second, "nano's interval")
	flag.Parse()
	log.SetFlags(log.Lmicroseconds)
	if *listen == "" {
		log.Fatal("-listen is missing")
	}
	// The process ends with its standard input.
	go func() {
		var buffer [64]byte
		for {
			if _, err := os.Stdin.Read(buffer[:]); err != nil {
				os.Exit(0)
			}
		}
	}()
	session.Lifetime.OnClosed(func(s *session.Session) { tell(event{Event: "closed", Name: s.String("name")}) })

	components := &component.Components{}
	if *service != "" {
		components.Register(&Service{}, component.WithName(*service))
	}
	options := []nano.Option{
		nano.WithComponents(components),
		nano.WithLabel(*label),
		nano.WithHeartbeatInterval(*heartbeat),
	}
	if *master == "" {
		options = append(options, nano.WithMaster())
	} else {
		options = append(options, nano.WithAdvertiseAddr(*master, 200*time.Millisecond))
	}
	if *client != "" {
		options = append(options, nano.WithClientAddr(*client))
	}
	nano.Listen(*listen, options...)
}

// event is a JSON line.
type event struct {
	Event string `json:"event"`
	// Name is the name of the session.
	Name string `json:"name"`
	Body string `json:"body,omitempty"`
}

var lines sync.Mutex

func tell(e event) {
	lines.Lock()
	defer lines.Unlock()
	if err := json.NewEncoder(os.Stdout).Encode(e); err != nil {
		log.Fatal(err)
	}
}

// Service is the service of backends. Its methods take raw bytes.
type Service struct{ component.Base }

// AfterInit is called after the node has joined.
func (*Service) AfterInit() { tell(event{Event: "ready"}) }

// Name names the session.
func (*Service) Name(s *session.Session, body []byte) error {
	s.Set("name", string(body))
	return s.Response(body)
}

// Echo returns its argument.
func (*Service) Echo(s *session.Session, body []byte) error { return s.Response(body) }

// Never sends no response.
func (*Service) Never(s *session.Session, _ []byte) error { return nil }

// Say reports its argument as an event, and pushes it back.
func (*Service) Say(s *session.Session, body []byte) error {
	tell(event{Event: "said", Name: s.String("name"), Body: string(body)})
	return s.Push("onSay", body)
}

// Bye closes the session.
func (*Service) Bye(s *session.Session, _ []byte) error {
	s.Close()
	return nil
}

// Seat calls a route of Scene for the session, and responds. Its argument is a node's address, the route and the
// payload, separated by spaces.
func (*Service) Seat(s *session.Session, body []byte) error {
	fields := strings.Fields(string(body))
	if len(fields) != 3 {
		return errors.New("expected an address, a route and a payload")
	}
	// With an unseeded generator, this node would pick the same nodes as the gate.
	s.Router().Bind("Scene", fields[0])
	if err := s.RPC(fields[1], []byte(fields[2])); err != nil {
		return err
	}
	return s.Response(body)
}

// Forward calls the route in its argument for the session.
func (*Service) Forward(s *session.Session, body []byte) error {
	return s.RPC(string(body), []byte("forwarded"))
}
