package dispatch

import (
	"math/rand/v2"
	"strings"
	"testing"

	"github.com/stint-dev/stint/engine"
	"github.com/stint-dev/stint/engine/policy"
	"github.com/stint-dev/stint/engine/store"
	"github.com/stint-dev/stint/server/internal/command"
	"github.com/stint-dev/stint/server/internal/resptest"
)

// enforceChoices are values for each of the eight words of a limit.
var enforceChoices = [][]string{
	{"together", "together", "together", "alone", "shadow", "force", "shadow-force", "refund"},
	{
		"api", "jobs", "log", "nobody", "@a", "", "fixed-window:0:1s", "token-bucket:3:1/m", "leaky-bucket:3:1/m", "fixed-window:4:1h",
		"sliding-window:2:1m", "sliding-log:5:1m", "concurrency:1:1m", "calendar-window:3:month",
	},
	{"k", "k", "", "192.0.2.1", strings.Repeat("k", engine.MaxKey)},
	{"1", "1", "0", "3", "9007199254740991"},
	{"", "open", "closed", "local", "error", "x"},
	{"", "@a:k", "@a:k", "@a", "@:", "api:k", "@a:" + strings.Repeat("k", engine.MaxKey)},
	{"", "192.0.2.1", "198.51.100.1", "2001:db8::1", "::/0", "x"},
	{"", "a", "b"},
}

// FuzzEnforce sends what no gateway would, but any client can. Each command must get one reply, and leave a
// state that a follower can apply and a restart can load.
func FuzzEnforce(f *testing.F) {
	random := rand.NewChaCha8([32]byte{})
	for range 100 {
		seed := make([]byte, 400)
		_, _ = random.Read(seed)
		f.Add(seed, []byte("x"))
	}
	f.Fuzz(func(t *testing.T, picks, word []byte) {
		pick := func(n int) (i int) {
			if len(picks) > 0 {
				i, picks = int(picks[0])%n, picks[1:]
			}
			return i
		}
		n := newNode(t, policy.FailModes[pick(len(policy.FailModes))],
			"POLICY SET api 2 1/m BAN 2 1m 1m", "POLICY SET jobs concurrency 2 1m FAIL local", "POLICY SET log sliding-log 3 1m SHADOW",
			"OVERRIDE SET api 192.0.2.0/24 BLOCK", "OVERRIDE SET api 2001:db8::/32 9 1/s", "OVERRIDE SET jobs 198.51.100.0/24 OPEN")
		for len(picks) > 0 {
			args := [][]byte{[]byte("ENFORCE"), []byte(n.Mode.String())}
			for range 1 + pick(4) {
				for _, choices := range enforceChoices {
					if i := pick(256); i == 255 {
						args = append(args, word)
					} else {
						args = append(args, []byte(choices[i%len(choices)]))
					}
				}
			}
			n.now += int64(pick(20)) * 1e9
			n.ks.SetMaxMemory(int64(pick(4) / 3))
			if _, rest := resptest.Text(t, n.runIn(t, pick(4), args)); len(rest) > 0 {
				t.Fatalf("%.40q: more than one reply", args)
			}
			if err := newNode(t, n.Mode).ks.Load([]byte(n.state(t))); err != nil {
				t.Fatalf("%.40q: %v", args, err)
			}
		}
	})
}

// runIn runs a command in one of four ways: directly, during an outage, as in MULTI or a script, or on a leader.
func (n *node) runIn(t *testing.T, way int, args [][]byte) []byte {
	b := NewBatch()
	b.Requests = []store.Request{{Args: args, Cmd: commands.Named(args[0]).Index(), Proto: 2}}
	run := func(tx *engine.Tx) bool {
		b.Out, _ = (&command.Executor{Table: commands}).Execute(tx, b.Requests, nil)
		return true
	}
	switch o := n.ks.NewOverlay(); way {
	case 0, 1:
		n.cut = way == 1
		n.Ask(b)
	case 2:
		n.ks.Atomic(o, n.now, run)
	default:
		tx := o.Begin(n.now)
		run(tx)
		tx.End()
		if err := n.ks.Apply(o.Now(), o.Append(nil)); err != nil {
			t.Fatalf("%.40q: %v", args, err)
		}
	}
	return b.Out
}
