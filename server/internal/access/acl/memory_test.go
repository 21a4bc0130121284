package acl_test

import (
	"fmt"
	"runtime/debug"
	"strings"
	"testing"

	"github.com/stint-dev/stint/server/internal/access/acl"
)

func TestUsersThatCannotFitAreRejected(t *testing.T) {
	var text strings.Builder
	for i := range 30_000 {
		fmt.Fprintf(&text, "user u%d\n", i)
	}
	defer debug.SetMemoryLimit(debug.SetMemoryLimit(32 << 20))
	if _, err := acl.New(table, nil).Parse(text.String()); !strings.Contains(fmt.Sprint(err), "raise the memory cap") {
		t.Errorf("%d bytes of users: %v", text.Len(), err)
	}
}
