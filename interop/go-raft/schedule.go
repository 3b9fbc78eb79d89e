// Schedules as they are read: settings and steps.
package main

import (
	"bufio"
	"errors"
	"fmt"
	"io"
	"strconv"
	"strings"
)

// step is one input for the group: a word, and its numbers.
type step struct {
	verb string
	args []uint64
}

// arg returns a number of the step, 0 if the step has fewer.
func (s step) arg(place int) uint64 {
	if place < len(s.args) {
		return s.args[place]
	}
	return 0
}

// schedule is the settings of one group and its inputs.
type schedule struct {
	settings map[string]uint64
	steps    []step
}

// readSchedule reads the next schedule and its output mode. The schedule is nil at the end of the input.
func readSchedule(in *bufio.Reader) (string, *schedule, error) {
	line, err := in.ReadString('\n')
	if errors.Is(err, io.EOF) && line == "" {
		return "", nil, nil
	}
	mode := strings.TrimSpace(line)
	if err != nil || (mode != "digest" && mode != "trace") {
		return "", nil, fmt.Errorf("cannot read a schedule: it begins with %q", line)
	}
	read := &schedule{settings: map[string]uint64{}}
	for {
		line, err := in.ReadString('\n')
		if err != nil {
			return "", nil, fmt.Errorf("cannot read a schedule: %w", err)
		}
		words := strings.Fields(line)
		if len(words) == 0 {
			continue
		}
		if words[0] == "end" {
			return mode, read, nil
		}
		next := step{verb: words[0], args: make([]uint64, len(words)-1)}
		for i, word := range words[1:] {
			if next.args[i], err = strconv.ParseUint(word, 10, 64); err != nil {
				return "", nil, fmt.Errorf("cannot read a step: %w", err)
			}
		}
		if name, isSetting := strings.CutSuffix(next.verb, ":"); isSetting {
			read.settings[name] = next.arg(0)
		} else {
			read.steps = append(read.steps, next)
		}
	}
}
