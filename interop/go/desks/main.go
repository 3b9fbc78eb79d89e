// Plays examples/desks with nano's Go connector, through the gate whose address is the only argument.
// It pauses twice for a backend's restart, and continues after a line of input. The connector sends no
// heartbeats, so a pause must be shorter than the gate's 75 seconds.
package main

import (
	"bufio"
	"fmt"
	"io"
	"log"
	"os"
	"regexp"
)

func main() {
	check(len(os.Args) == 2, "usage: desks HOST:PORT")
	log.SetOutput(io.Discard) // The connector logs each push that has no handler.
	ann := connect(os.Args[1])
	bob := connect(os.Args[1])

	rejected := ann.call("Lobby.Create", &create{}, 401)
	check(rejected.Error == "log in first", "unexpected error %+v", rejected)
	ann.call("Account.Login", &text{"ann"}, 0)
	bob.call("Account.Login", &text{"bob"}, 0)
	ann.call("Lobby.Unported", &text{}, 404)
	bob.call("Desk.Join", &text{"000000"}, 404)
	fmt.Println("ok: errors decode as responses with a code")

	before := wins(ann)
	playThroughRestarts(ann, bob)
	check(wins(ann) == before+1, "the database lacks the result")
	fmt.Println("ok: both players saw every move, and the database has the result")

	sitDown(ann, bob, 1)
	check(bob.expect(20).Player == "bob", "the turn did not pass to bob")
	fmt.Println("ok: a timer moves for an idle player")
}

func sitDown(host, guest *player, turnSeconds uint32) {
	code := host.call("Lobby.Create", &create{turnSeconds}, 0).Desk
	check(regexp.MustCompile(`^\d{6}$`).MatchString(code), "unexpected desk code %q", code)
	guest.call("Desk.Join", &text{code}, 0)
	host.expect(21)
}

func playThroughRestarts(mover, other *player) {
	sitDown(mover, other, 300)
	input := bufio.NewScanner(os.Stdin)
	for turn := uint32(1); turn <= 7; turn++ {
		if turn == 3 || turn == 5 {
			fmt.Println("restart a backend, and press Enter")
			input.Scan()
		}

		other.call("Desk.Take", &take{turn, 3}, 409)
		mover.call("Desk.Take", &take{turn, 3}, 0)
		mover.expect(21 - 3*turn)
		other.expect(21 - 3*turn)
		mover, other = other, mover
	}
}

func wins(p *player) int64 {
	var response profile
	p.request("Account.Profile", &text{}, &response)
	check(response.Code == 0, "Account.Profile failed with %d", response.Code)
	return response.Wins
}
