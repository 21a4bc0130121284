//go:build integration

package policyjoin

import (
	"fmt"
	"strings"
	"testing"

	"github.com/stint-dev/stint/cmd/stint/internal/render"
	"github.com/stint-dev/stint/engine/policy"
)

func TestJoinBoundsAllFilesTogether(t *testing.T) {
	var files []render.File
	for _, name := range []string{"a", "b"} {
		text := []byte("policies:\n")
		for i := range policy.MaxPolicies/2 + 1 {
			text = fmt.Appendf(text, "  %s%d: {capacity: 1, rate: 1}\n", name, i)
		}
		files = append(files, render.File{Name: name, Text: string(text)})
	}
	if _, err := Join(files); err == nil || !strings.Contains(err.Error(), "policies together") {
		t.Error(err)
	}
}
