package ui

import (
	"context"
	"testing"
	"time"

	"github.com/stint-dev/stint/server/resp"
)

// countingServer counts its calls.
type countingServer struct{ calls int }

func (s *countingServer) Do(context.Context, ...[]string) ([]resp.Reply, error) {
	s.calls++
	return []resp.Reply{{Kind: '*'}}, nil
}

func TestRevisionsAreComparedOnceAMinute(t *testing.T) {
	var server countingServer
	var cache diffCache
	for second := range int64(100) {
		s := diffCachingServer{Server: &server, cache: &cache, now: time.Unix(second, 0)}
		for _, command := range [][]string{{"REVISION", "LIST"}, {"REVISION", "DIFF", "1", "2"}, {"REVISION", "DIFF", "2", "3"}} {
			if _, err := s.Do(t.Context(), command); err != nil {
				t.Fatal(err)
			}
		}
	}
	if server.calls != 100+2*2 {
		t.Errorf("%d calls", server.calls)
	}
}
