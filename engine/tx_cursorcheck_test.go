package engine

import (
	"flag"
	"fmt"
	"os"
	"reflect"
	"strings"
	"testing"

	"github.com/stint-dev/stint/engine/internal/codec"
)

func TestMain(m *testing.M) {
	flag.Parse()
	if flag.Lookup("test.bench").Value.String() == "" {
		checkCursor = "yes"
	}
	m.Run()
}

// The linker silently ignores -X for a symbol that does not exist.
func TestTheMakefileNamesCheckCursor(t *testing.T) {
	want := "-X " + reflect.TypeFor[Tx]().PkgPath() + ".checkCursor=yes"
	text, err := os.ReadFile("../Makefile")
	if !strings.Contains(string(text), want) {
		t.Errorf("the Makefile lacks %q; error: %v", want, err)
	}
}

func TestAWriteAfterAnotherLookupPanics(t *testing.T) {
	if checkCursor == "" {
		t.Skip("needs a run without benchmarks")
	}
	key := []byte("a")
	other := []byte("b")
	backings := map[string]func(*Keyspace) *Tx{
		"direct":  func(ks *Keyspace) *Tx { return ks.Begin(1) },
		"overlay": func(ks *Keyspace) *Tx { return ks.NewOverlay().Begin(1) },
		"locked": func(ks *Keyspace) *Tx {
			tx := ks.Begin(1)
			tx.lockTogether([][]byte{key, other})
			return tx
		},
	}
	lookups := map[string]func(*Tx){
		"the same record":  func(tx *Tx) { tx.Exists(key) },
		"another key":      func(tx *Tx) { tx.Exists(other) },
		"another database": func(tx *Tx) { tx.findHidden(codec.Grants, key) },
	}
	writes := map[string]func(*Tx){
		"put":    func(tx *Tx) { _ = tx.storeNumber(key, 1, Forever) },
		"change": func(tx *Tx) { _ = tx.storeText(key, []byte("text"), Forever) },
		"remove": func(tx *Tx) { tx.b.remove(tx, key) },
	}
	for backing, begin := range backings {
		for lookup, find := range lookups {
			for name, write := range writes {
				tx := begin(newKeyspace(t, Options{Shards: 1}))
				tx.Exists(key)
				find(tx)
				got := panicOf(func() { write(tx) })
				caught := strings.Contains(got, "follows the lookup of another record")
				if caught != (lookup != "the same record") {
					t.Errorf("%s: %s after a lookup of %s: panic %s", backing, name, lookup, got)
				}
			}
		}
	}
}

func panicOf(f func()) (text string) {
	defer func() { text = fmt.Sprint(recover()) }()
	f()
	return ""
}
