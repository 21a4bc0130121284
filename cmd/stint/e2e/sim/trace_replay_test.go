//go:build unix && replay

package sim

import (
	"bufio"
	"crypto/sha256"
	"fmt"
	"hash"
	"os"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/stint-dev/stint/cmd/stint/e2e/testnet"
)

// trace records each write to the network: its time, its direction and all of its bytes.
type trace struct {
	t      *testing.T
	file   *os.File // or nil; unbuffered, so that it is complete after a panic
	sum    hash.Hash
	writes int
	line   []byte
}

func newTrace(t *testing.T, path string) *trace {
	tr := &trace{t: t, sum: sha256.New()}
	if path == "" {
		return tr
	}
	file, err := os.Create(path)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = file.Close() })
	tr.file = file
	return tr
}

func (tr *trace) add(from, to string, data []byte) {
	tr.writes++
	tr.line = fmt.Appendf(tr.line[:0], "%v %s>%s %d ", time.Since(testnet.Epoch), from, to, len(data))
	tr.sum.Write(tr.line)
	tr.sum.Write(data)
	if tr.file == nil {
		return
	}
	tr.line = strconv.AppendQuoteToASCII(tr.line, string(data))
	if _, err := tr.file.Write(append(tr.line, '\n')); err != nil {
		tr.t.Error(err)
		tr.file = nil
	}
}

func (tr *trace) digest() string { return fmt.Sprintf("%.8x of %d writes", tr.sum.Sum(nil), tr.writes) }

// firstDifference shows where two trace files part.
func firstDifference(t *testing.T, pathA, pathB string) string {
	open := func(path string) *bufio.Reader {
		file, err := os.Open(path)
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { _ = file.Close() })
		return bufio.NewReader(file)
	}
	fileA := open(pathA)
	fileB := open(pathB)
	for write := 1; ; write++ {
		a, _ := fileA.ReadString('\n')
		b, _ := fileB.ReadString('\n')
		if a == "" && b == "" {
			return "the traces are equal"
		}
		if a == b {
			continue
		}
		// The sizes may differ too, but the bytes tell more.
		headA, dataA, _ := strings.Cut(a, `"`)
		headB, dataB, _ := strings.Cut(b, `"`)
		same := 0
		for same < min(len(dataA), len(dataB)) && dataA[same] == dataB[same] {
			same++
		}
		from := max(same-80, 0)
		return fmt.Sprintf("write %d is\n%s%.160s\nand then\n%s%.160s", write, headA, dataA[from:], headB, dataB[from:])
	}
}
