package transport

import (
	"bytes"
	"slices"
	"strings"
	"testing"

	"github.com/tidwall/redcon"

	"github.com/stint-dev/stint/server/resp"
)

// Whatever array the guard accepts, split reads the same arguments as redcon's parser.
func FuzzSplit(f *testing.F) {
	for _, s := range []string{
		"*1\r\n$4\r\nPING\r\n",
		"*3\r\n$0\r\n\r\n$4\r\n\r\n$1\r\n$0\r\n\r\n",
		"*12\r\n" + strings.Repeat("$10\r\n0123456789\r\n", 12),
		"*2\r\n$100\r\n" + strings.Repeat("\r", 100) + "\r\n$1\r\na\r\n",
	} {
		f.Add([]byte(s))
	}
	limits := resp.DefaultLimits()
	f.Fuzz(func(t *testing.T, in []byte) {
		var guard resp.Guard
		n, v, _ := guard.Next(in, &limits, true)
		if v != resp.Complete || guard.Args() == 0 {
			return
		}
		got := make([][]byte, guard.Args())
		split(got, in[:n:n])
		_, want, _, _, err := redcon.ReadNextCommand(in[:n], nil)
		if err != nil || !slices.EqualFunc(got, want, bytes.Equal) {
			t.Fatalf("%q is split into %q, want %q (%v)", in[:n], got, want, err)
		}
	})
}
