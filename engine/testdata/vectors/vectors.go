// Package vectors lets tests run the files of this directory against WINDOW, whose contract differs from their oracle's
// in two ways. The oracle's WINDOW without a mode is a sliding window, and it replies WRONGTYPE where stint converts
// between a sliding window and a log.
package vectors

import (
	"bytes"
	"encoding/json"
	"strings"
	"testing"
)

type step struct {
	At    int64           `json:"at_ns"`
	Cmd   []string        `json:"cmd"`
	Reply json.RawMessage `json:"reply"`
}

// Adapt returns a line of a file with SLIDING added to each WINDOW without a mode, and without the steps that would
// convert a key. The oracle's rejections change no state, so all other replies stay as they are.
func Adapt(t testing.TB, line []byte) []byte {
	t.Helper()
	if !bytes.HasPrefix(line, []byte(`{"name":"mixed `)) { // the other sequences keep to one named algorithm
		return line
	}
	var sequence struct {
		Name  string `json:"name"`
		Steps []step `json:"steps"`
	}
	if err := json.Unmarshal(line, &sequence); err != nil {
		t.Fatal(err)
	}
	var kept []step
	convertible := map[string]bool{} // by key: whether its last accepted check was for a log or a sliding window
	for _, s := range sequence.Steps {
		name, key := strings.ToUpper(s.Cmd[0]), s.Cmd[1]
		mode := windowMode(s.Cmd)
		converts := name == "WINDOW" && mode != "FIXED"
		if converts && mode == "" {
			s.Cmd = append(s.Cmd, "SLIDING")
		}
		rejected := bytes.Contains(s.Reply, []byte("WRONGTYPE"))
		if rejected && converts && convertible[key] {
			continue
		}
		isCheck := name == "WINDOW" || name == "LEAK" || strings.HasSuffix(name, "THROTTLE")
		if isCheck && !rejected {
			convertible[key] = converts
		}
		kept = append(kept, s)
	}
	sequence.Steps = kept
	adapted, err := json.Marshal(sequence)
	if err != nil {
		t.Fatal(err)
	}
	return adapted
}

// windowMode returns the kind of window that a command names, or "".
func windowMode(cmd []string) string {
	for _, arg := range cmd[2:] {
		switch mode := strings.ToUpper(arg); mode {
		case "FIXED", "SLIDING", "LOG":
			return mode
		}
	}
	return ""
}
