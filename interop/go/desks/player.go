// A player of examples/desks: nano's connector, with the game's protobuf messages and cipher.
package main

import (
	"fmt"
	"os"
	"time"

	"github.com/golang/protobuf/proto"
	connector "github.com/lonng/nano/benchmark/io"
)

// patience only catches a hang.
const patience = 30 * time.Second

type (
	// text is Login or Join.
	text struct {
		Value string `protobuf:"bytes,1,opt,proto3"`
	}
	create struct {
		TurnSeconds uint32 `protobuf:"varint,1,opt,proto3"`
	}
	take struct {
		Turn   uint32 `protobuf:"varint,1,opt,proto3"`
		Stones uint32 `protobuf:"varint,2,opt,proto3"`
	}
	profile struct {
		Code int32 `protobuf:"varint,1,opt,proto3"`
		Wins int64 `protobuf:"varint,4,opt,proto3"`
	}
	board struct {
		Code   int32  `protobuf:"varint,1,opt,proto3"`
		Error  string `protobuf:"bytes,2,opt,proto3"`
		Desk   string `protobuf:"bytes,3,opt,proto3"`
		Turn   uint32 `protobuf:"varint,4,opt,proto3"`
		Stones uint32 `protobuf:"varint,5,opt,proto3"`
		Player string `protobuf:"bytes,6,opt,proto3"`
	}
	// scrambled is a body that has passed the cipher, and encodes as its own bytes.
	scrambled []byte
)

func (m *text) Reset()         { *m = text{} }
func (m *text) String() string { return fmt.Sprint(*m) }
func (*text) ProtoMessage()    {}

func (m *create) Reset()         { *m = create{} }
func (m *create) String() string { return fmt.Sprint(*m) }
func (*create) ProtoMessage()    {}

func (m *take) Reset()         { *m = take{} }
func (m *take) String() string { return fmt.Sprint(*m) }
func (*take) ProtoMessage()    {}

func (m *profile) Reset()         { *m = profile{} }
func (m *profile) String() string { return fmt.Sprint(*m) }
func (*profile) ProtoMessage()    {}

func (m *board) Reset()         { *m = board{} }
func (m *board) String() string { return fmt.Sprint(*m) }
func (*board) ProtoMessage()    {}

func (scrambled) Reset()                     {}
func (b scrambled) String() string           { return string(b) }
func (scrambled) ProtoMessage()              {}
func (b scrambled) Marshal() ([]byte, error) { return b, nil }

func scramble(body []byte) []byte {
	const key = "desks"
	result := make([]byte, len(body))
	for i := range body {
		result[i] = body[i] ^ key[i%len(key)]
	}
	return result
}

type player struct {
	connector *connector.Connector
	pushes    chan []byte
}

func connect(addr string) *player {
	p := &player{connector: connector.NewConnector(), pushes: make(chan []byte, 64)}
	ready := make(chan []byte)
	p.connector.OnConnected(func() { close(ready) })
	p.connector.On("onBoard", func(data any) { p.pushes <- scramble(data.([]byte)) })
	must(p.connector.Start(addr))
	receive("the handshake", ready)

	return p
}

func (p *player) request(route string, request, response proto.Message) {
	body, err := proto.Marshal(request)
	must(err)
	responses := make(chan []byte, 1)
	must(p.connector.Request(route, scrambled(scramble(body)), func(data any) {
		responses <- scramble(data.([]byte))
	}))
	must(proto.Unmarshal(receive(route, responses), response))
}

// call sends a request whose response must have this code.
func (p *player) call(route string, request proto.Message, code int32) board {
	var response board
	p.request(route, request, &response)
	check(response.Code == code, "%s: expected code %d, got %+v", route, code, response)
	return response
}

// expect reads the next push, which must show this many stones.
func (p *player) expect(stones uint32) board {
	var pushed board
	must(proto.Unmarshal(receive("onBoard", p.pushes), &pushed))
	check(pushed.Stones == stones, "expected %d stones, got %+v", stones, pushed)
	return pushed
}

func receive(what string, bodies <-chan []byte) []byte {
	select {
	case body := <-bodies:
		return body
	case <-time.After(patience):
		panic(fmt.Sprintf("%s: nothing within %v", what, patience))
	}
}

func must(err error) {
	check(err == nil, "%v", err)
}

func check(holds bool, format string, args ...any) {
	if !holds {
		fmt.Fprintf(os.Stderr, format+"\n", args...)
		os.Exit(1)
	}
}
