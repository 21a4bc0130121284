//go:build integration && unix && !race

package redis

import (
	"flag"
	"fmt"
	"math/rand/v2"
	"os"
	"strings"
	"testing"

	"github.com/stint-dev/stint/cmd/stint/e2e/testnet"
)

var record = flag.String("record", "", "file for the replies of Redis to random commands, which server/internal/handlers/values is tested with")

// TestRecord writes what Redis replies, a command a line: its words, a tab, and the reply. Use Redis 7.2 or later,
// because earlier versions print scores with other digits.
func TestRecord(t *testing.T) {
	if *record == "" {
		t.Skip("it writes test data and checks nothing, so it runs only with -record")
	}
	dir, socket := t.TempDir(), testnet.SocketPath(t)
	start(t, "redis-server", "--port", "0", "--unixsocket", socket, "--save", "", "--appendonly", "no", "--dir", dir)
	c := dial(t, socket)
	g := &generator{Rand: rand.New(rand.NewPCG(1, 0))}
	var out strings.Builder
	for out.Len() < 200_000 {
		words := g.timeless()
		if len(fmt.Sprintf("%q", words)) > 300 || strings.Contains(strings.Join(words, " "), "922337") {
			continue
		}
		for i, w := range words {
			if i > 0 {
				out.WriteByte(' ')
			}
			fmt.Fprintf(&out, "%q", w)
		}
		fmt.Fprintf(&out, "\t%q\n", c.do(words...))
	}
	if err := os.WriteFile(*record, []byte(out.String()), 0o644); err != nil {
		t.Fatal(err)
	}
}
