package tools

import (
	"context"
	"net"
	"strings"
	"testing"

	"github.com/stint-dev/stint/cmd/stint/internal/cli"
	"github.com/stint-dev/stint/engine/store"
)

func TestAnUnsavedChangeIsNotShownAsPartial(t *testing.T) {
	reply := "-INDETERMINATE outcome unknown: " + store.Unsaved + "the disk is full\r\n"
	dial := func(context.Context, string, string) (net.Conn, error) {
		nc, _ := net.Pipe()
		return &cannedConn{Conn: nc, replies: strings.NewReader(strings.Repeat(reply, 20))}, nil
	}
	var out strings.Builder
	g := &cli.Program{Ready: func() error { return nil }}
	g.Add(Commands(g)...)
	code := g.Run(&cli.Process{Args: []string{"block", "api:acme"}, Stdout: &out, Stderr: &out, Dial: dial})
	if code != 1 || !strings.HasSuffix(out.String(), ": INDETERMINATE the change is applied, but the disk is full\n") {
		t.Errorf("exit %d: %s", code, &out)
	}
}
