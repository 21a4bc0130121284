package main

import (
	"strings"
	"testing"
)

func TestOnlyTheServerWantsTheTimerSlack(t *testing.T) {
	for line, want := range map[string]bool{
		"": true, "serve": true, "--dir status": true, "serve --config stint.yaml": true,
		"status": false, "call PING": false, "version": false, "--help": false, "serve -h": false, "--version": false, "--nonsense": false,
	} {
		if got := newProgram(new(serveOptions)).Serves(strings.Fields(line)); got != want {
			t.Errorf("stint %s serves: %v, want %v", line, got, want)
		}
	}
}
