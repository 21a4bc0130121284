package session

import (
	"crypto/sha1"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/stint-dev/stint/engine/policy"
	"github.com/stint-dev/stint/engine/store"
)

// loadRecorder has room for scripts that end with 1.
type loadRecorder struct {
	fullCluster
	calls []int
}

func (c *loadRecorder) Script(_ store.ScriptOp, texts ...[]byte) (result []byte, o store.Outcome, why string) {
	c.calls = append(c.calls, len(texts))
	for _, text := range texts {
		result = append(result, text[len(text)-1]-'0')
	}
	return result, store.Decided, ""
}

func TestPipelinedLoadsAreReplicatedTogether(t *testing.T) {
	const fits, full, bad = "SCRIPT LOAD a=1;", "SCRIPT LOAD a=0;", "SCRIPT LOAD (;"
	const wrapped = "MULTI;" + fits + "EXEC;"
	large := "SCRIPT LOAD a,b='" + strings.Repeat("x", maxSharedBatchBytes/2) + "',"
	for _, c := range []struct {
		lines string
		calls []int
	}{
		{fits + bad + full + "PING;" + fits, []int{2, 1}},
		{bad + bad, nil},
		{strings.Repeat(wrapped, 15), []int{15}},
		{fits + "MULTI;" + full + bad + fits + "EXEC;" + fits, []int{4}},
		{wrapped + "MULTI;" + fits + "DISCARD;" + fits, []int{1, 1}},
		{wrapped + "MULTI;" + fits + "NOPE;EXEC;", []int{1}},
		{wrapped + "MULTI;" + fits, []int{1}},
		{fits + "MULTI;EXEC;" + fits, []int{1, 1}}, // that EXEC goes to the store, and may end the pipeline
		{strings.Repeat(fits, maxLoads+2), []int{maxLoads, 2}},
		{large + "1;" + fits + large + "2;", []int{2, 1}},
	} {
		s, _, server := fated(t, policy.FailError)
		alone, _, _ := fated(t, policy.FailError)
		cluster := &loadRecorder{}
		server.Cluster, server.Scripts.Cluster = cluster, cluster
		lines := strings.Split(strings.TrimSuffix(c.lines, ";"), ";")
		got, _ := send(s, lines...)
		if !slices.Equal(cluster.calls, c.calls) {
			t.Errorf("%.20q: calls of %v, want %v", lines, cluster.calls, c.calls)
		}
		// Each command on its own is the reference.
		reference, want := &loadRecorder{}, ""
		alone.server.Cluster, alone.server.Scripts.Cluster = reference, reference
		for _, line := range lines {
			reply, _ := send(alone, line)
			want += reply
		}
		if got != want {
			t.Errorf("%.20q: %q, want %q", lines, got, want)
		}
		for _, text := range []string{"a=1", "a=0"} {
			r := store.Request{Args: words(fmt.Sprintf("EVALSHA %x 0", sha1.Sum([]byte(text)))), Cmd: server.Commands.Named([]byte("evalsha")).Index()}
			server.Scripts.WithText(&r)
			if strings.Contains(c.lines, text) && (string(r.Args[1]) == text) != (text == "a=0") {
				t.Errorf("after loading %s, the leader gets %q", text, r.Args)
			}
		}
	}
}
