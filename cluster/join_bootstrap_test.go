package cluster

import (
	"net"
	"testing"
	"time"

	"github.com/stint-dev/stint/cluster/internal/rpc"
	"github.com/stint-dev/stint/cmd/stint/e2e/testnet"
	"github.com/stint-dev/stint/engine/store"
)

// TestACrashWhileFoundingIsSurvived starts nodes with what each step of a founding
// leaves in the folder when the process is killed after it.
func TestACrashWhileFoundingIsSurvived(t *testing.T) {
	for name, leave := range map[string]func(*node) error{
		"the term is written": func(n *node) error {
			return n.log.SetUint64([]byte("CurrentTerm"), 1)
		},
		"the membership is written": func(n *node) error {
			n.start()
			n.stop()
			return n.log.Set(keyCluster, nil)
		},
	} {
		t.Run(name, func(t *testing.T) {
			n := newNode(t, SoloNode, nil)
			if err := leave(n); err != nil {
				t.Fatal(err)
			}
			n.start()
			defer n.stop()
			if got, o := do(n.Group, "take k 1"); o != store.Decided {
				t.Errorf("%s (%v)", got, o)
			}
			if n.currentClusterID() == "" {
				t.Error("the cluster has no id")
			}
		})
	}
}

// TestANodeThatIsNotReadyAnswersCalls sends a node that still looks for its cluster every kind
// of call. A node that starts gets them from the others.
func TestANodeThatIsNotReadyAnswersCalls(t *testing.T) {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	addr := l.Addr().String()
	n := newNode(t, "n1", func(c *Config) {
		c.DecisionTimeout = 50 * time.Millisecond
		c.Port = &PortConfig{Listener: l, Advertise: addr, Join: []string{addr, testnet.Addr(t)}, Expect: 2}
	})
	n.start()
	defer n.stop()
	for kind := range rpc.KindCounts + 2 { // an unknown one too
		payload := []byte("{}")
		if kind == rpc.KindForward {
			payload = appendBatch(nil, batchOf("take k 1"))
		}
		answered := make(chan struct{})
		n.serveCall(kind, payload, func([]byte) { close(answered) })
		<-answered
	}
	if all := n.AskNodes(t.Context(), store.Query{}); len(all) != 2 || all[0].Err != nil || all[1].Err == nil {
		t.Errorf("it does not know that others may have counted something: %+v", all)
	}
}
