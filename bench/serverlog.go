package main

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"time"
)

const (
	// outputFile gets a server's standard output and error, in the server's directory.
	outputFile = "output.log"
	// shownLogLines is how many lines an error shows from each end of a long log. The start matters too, because a
	// crashing Go program prints the cause before its goroutines.
	shownLogLines = 25
	// exitWait is how long a process may take to exit after its connections have closed.
	exitWait = 50 * time.Millisecond
)

// attachLogs adds the state and the log of each process to err, since a client cannot tell why it lost a
// connection. It returns nil if err is nil. Call it before the processes are killed.
func attachLogs(err error, processes ...*process) error {
	if err == nil {
		return nil
	}
	for _, p := range processes {
		state := "still running"
		select {
		case <-p.ended:
			state = p.cmd.ProcessState.String()
		case <-time.After(exitWait):
		}
		err = fmt.Errorf("%w\nlog of the server at %s (%s):\n%s", err, p.addr, state, p.readLogExcerpt())
	}
	return err
}

func (p *process) readLogExcerpt() string {
	text, err := os.ReadFile(filepath.Join(p.dir, outputFile))
	if err != nil {
		return err.Error()
	}
	lines := strings.Split(strings.TrimSpace(string(text)), "\n")
	if tail := len(lines) - shownLogLines; tail > shownLogLines {
		lines[shownLogLines] = fmt.Sprintf("[%d lines omitted]", tail-shownLogLines)
		lines = append(lines[:shownLogLines+1], lines[tail:]...)
	}
	return "    " + strings.Join(lines, "\n    ")
}
