//go:build integration && !race

package scripts_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/stint-dev/stint/server/internal/command"
)

func TestNoArgumentIsAPanicAtFullSize(t *testing.T) { callWithOddValues(t, len(oddValues)) }

// TestLoadedScriptsStay: a client of EVALSHA may have loaded its script once and for all, while
// others send a new one with each EVAL.
func TestLoadedScriptsStay(t *testing.T) {
	n := newNode(t)
	load, _ := n.table.Find([][]byte{[]byte("SCRIPT"), []byte("LOAD"), nil})
	load.Conn(&command.ConnCtx{Args: [][]byte{nil, nil, []byte("return 7")}})
	for i := range 20 {
		n.do(2, "EVAL", fmt.Sprintf("return %d --%s", i, strings.Repeat("-", 1<<20)), "0")
	}
	if got := n.do(2, "EVALSHA", shaOf("return 7"), "0"); got != ":7\r\n" {
		t.Errorf("a loaded script replies %q", got)
	}
	first := "return 0 --" + strings.Repeat("-", 1<<20)
	if got := n.do(2, "EVALSHA", shaOf(first), "0"); !strings.HasPrefix(got, "-NOSCRIPT") {
		t.Errorf("the first of 20 MB of scripts replies %q", got)
	}
}
