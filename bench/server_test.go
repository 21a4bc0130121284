package main

import (
	"errors"
	"io"
	"strings"
	"testing"
)

func TestServerThatDoesNotStartIsAnErrorWithItsWords(t *testing.T) {
	_, err := startProcess(t.Context(), t.TempDir(), "127.0.0.1:1", []string{"sh", "-c", "echo no mood today; exit 3"})
	if err == nil || !strings.Contains(err.Error(), "no mood today") {
		t.Fatal(err)
	}
}

func TestFailedMeasurementShowsTheServersLogAndExit(t *testing.T) {
	args := []string{"sh", "-c", "echo panic: first; seq 1000; echo last; exit 3"}
	p, err := startAndAwaitReady(t.Context(), t.TempDir(), "127.0.0.1:1", args, func(*process) error { return nil })
	if err != nil {
		t.Fatal(err)
	}
	<-p.ended
	if err := attachLogs(nil, p); err != nil {
		t.Errorf("a success became %v", err)
	}
	err = attachLogs(io.EOF, p)
	for _, want := range []string{"exit status 3", "panic: first", "24\n    [952 lines omitted]\n    977", "last"} {
		if !errors.Is(err, io.EOF) || !strings.Contains(err.Error(), want) {
			t.Errorf("no %q in %v", want, err)
		}
	}
}
