package embedded

import (
	"bufio"
	"context"
	"crypto/sha1"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stint-dev/stint/cmd/stint/e2e/testnet"
	"github.com/stint-dev/stint/server/resp"
)

// pipelined sends inline commands, separated by semicolons, in one write on a new connection. An error is
// shortened to its first word.
func pipelined(t *testing.T, s *Server, commands string) string {
	t.Helper()
	c, err := s.Dial(t.Context(), "", "")
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	c.SetDeadline(time.Now().Add(patience))
	lines := strings.Split(strings.TrimSuffix(commands, ";"), ";")
	go c.Write([]byte(strings.Join(lines, "\r\n") + "\r\n"))
	replies, r := make([]resp.Reply, len(lines)), bufio.NewReader(c)
	for i := range replies {
		replies[i], err = resp.Read(r)
		if err != nil {
			t.Fatalf("reply %d to %.80s: %v", i, commands, err)
		}
	}
	return showReplies(replies)
}

func showReplies(replies []resp.Reply) string {
	var all []string
	for _, r := range replies {
		switch r.Kind {
		case '-':
			r.Text, _, _ = strings.Cut(r.Text, " ")
		case '_':
			r.Text = "nil"
		case '*', '%':
			r.Text = "[" + showReplies(r.Items) + "]"
		}
		all = append(all, r.Text)
	}
	return strings.Join(all, " ")
}

func wantReplies(t *testing.T, s *Server, commands, want string) {
	t.Helper()
	if got := pipelined(t, s, commands); got != want {
		t.Errorf("%.200s\n got %.300s\nwant %.300s", commands, got, want)
	}
}

// scriptLeader waits until the nodes agree on one of them as the leader, and replicate scripts.
func scriptLeader(t *testing.T, nodes ...*Server) (leader *Server) {
	t.Helper()
	testnet.Eventually(t, "all nodes follow one leader", func() bool {
		leader = nodes[leaderOf(t, nodes...)]
		id := leader.group.Status().ServerID
		return !slices.ContainsFunc(nodes, func(s *Server) bool {
			st := s.group.Status()
			return !st.Serving || st.Leader == nil || st.Leader.ServerID != id || st.FormatLevel == 0
		})
	})
	return leader
}

const incrScript = "return redis.call('incr','n')"

var incrSHA = fmt.Sprintf("%x", sha1.Sum([]byte(incrScript)))

const loadIncr = `SCRIPT LOAD "` + incrScript + `"`

func TestScriptLoadAtFullMemory(t *testing.T) {
	testnet.Bubble(t, func(t *testing.T, _ *testnet.Network) {
		cfg := Config{Dir: testnet.TempDir(t), Durability: DurabilityStrict, MaxMemory: 1 << 20}
		s := scriptLeader(t, start(t, cfg))
		wantReplies(t, s, "SETRANGE a 500000 x;SETRANGE a 1100000 x;SET b 1;"+loadIncr, "500001 1100001 OOM "+incrSHA)
		s.Shutdown(context.Background())
		wantReplies(t, scriptLeader(t, start(t, cfg)), "SCRIPT EXISTS "+incrSHA, "[1]")
	})
}

func TestScriptsWithoutAQuorum(t *testing.T) {
	testnet.Bubble(t, func(t *testing.T, sim *testnet.Network) {
		cfg := threeNodes(t, sim)[0]
		cfg.DecisionTimeout = 10 * time.Millisecond
		s := start(t, cfg)
		wantReplies(t, s, loadIncr+";SCRIPT FLUSH", incrSHA+" CLUSTERDOWN")
		wantReplies(t, s, "SCRIPT EXISTS f "+incrSHA, "[0 1]")
		wantReplies(t, s, "MULTI;"+loadIncr+";SCRIPT LOAD (;EXEC", "OK QUEUED QUEUED ["+incrSHA+" ERR]")
		wantReplies(t, s, "MULTI;"+loadIncr+";INCR n;EXEC", "OK QUEUED QUEUED CLUSTERDOWN")
	})
}
