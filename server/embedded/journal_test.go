package embedded_test

import (
	"os"
	"testing"
	"time"

	"github.com/stint-dev/stint/client"
	"github.com/stint-dev/stint/server/embedded"
)

// Direct calls bypass the store. Each server starts from a copy of the running one's files, as after kill -9.
func TestDirectCallsAreJournaled(t *testing.T) {
	dir := t.TempDir()
	for left := int64(9); left > 6; left-- {
		srv, err := embedded.Start(t.Context(), embedded.Config{Dir: dir, Interval: time.Hour})
		if err != nil {
			t.Fatal(err)
		}
		defer srv.Shutdown(t.Context())
		c, err := client.New(client.Options{Direct: srv})
		if err != nil {
			t.Fatal(err)
		}
		defer c.Close()
		if r, err := c.Throttle(t.Context(), "k", 10, "1/h"); err != nil || r.Remaining != left {
			t.Fatalf("Throttle: %+v, %v, want %d left", r, err, left)
		}
		if r, err := c.Limit(t.Context(), "sliding-log:10:1h", "k"); err != nil || r.Remaining != left {
			t.Fatalf("Limit: %+v, %v, want %d left", r, err, left)
		}
		running := os.DirFS(dir)
		dir = t.TempDir()
		if err := os.CopyFS(dir, running); err != nil {
			t.Fatal(err)
		}
	}
}
