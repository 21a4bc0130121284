//go:build integration && !race

package revision

import (
	"math/rand/v2"
	"slices"
	"testing"
)

func TestHistoryIsBoundedAtFullSize(t *testing.T) {
	fillHistory(t, historyCase{size: maxPastBytes / 4, revisions: 7, kept: 4}, historyCase{size: 4 << 20, revisions: 3, kept: 2})
}

func TestAnOversizedDocumentIsRefused(t *testing.T) {
	noise := make([]byte, 3<<20)
	_, _ = rand.NewChaCha8([32]byte{}).Read(noise)
	for n, text := range map[int][]byte{2: noise, maxText / MaxFile: make([]byte, MaxFile)} {
		if err := (&Document{Kind: EnvoyRules, Files: slices.Repeat([]File{{"a", text}}, n)}).Check(); err == nil {
			t.Errorf("%d files of %d bytes pass", n, len(text))
		}
	}
}
