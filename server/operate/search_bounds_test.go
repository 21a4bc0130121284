package operate

import (
	"context"
	"testing"

	"github.com/stint-dev/stint/server/resp"
)

// hiddenOverrides is a server with 1,000 pages of overrides that the user may not read.
type hiddenOverrides struct {
	Server
	scans int
}

func (s *hiddenOverrides) Do(ctx context.Context, commands ...[]string) ([]resp.Reply, error) {
	if len(commands) != 1 || commands[0][0] != "OVERRIDE" || s.scans == 1000 {
		return s.Server.Do(ctx, commands...)
	}
	s.scans++
	return []resp.Reply{{Kind: '*', Items: []resp.Reply{{Kind: '$', Text: "1"}, {Kind: '*'}}}}, nil
}

func TestTopDoesNotScanAllOverrides(t *testing.T) {
	s := &hiddenOverrides{Server: newNode(t)}
	top, err := Top(t.Context(), s)
	if err != nil {
		t.Fatal(err)
	}
	if s.scans != maxTopScanSteps || top.Exceptions != nil {
		t.Errorf("%d scans found %#v, want %d scans and nil for unknown", s.scans, top.Exceptions, maxTopScanSteps)
	}
}
