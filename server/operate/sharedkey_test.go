package operate

import (
	"log/slog"
	"os"
	"path/filepath"
	"testing"

	"github.com/stint-dev/stint/server/rules"
)

func TestOnlyTheNameAllReachesARoutesSharedCounter(t *testing.T) {
	const caller, other = "203.0.113.9", "198.51.100.1"
	path := filepath.Join(t.TempDir(), "rules.yaml")
	if err := os.WriteFile(path, []byte("rules: [{name: route, key: all, limit: fixed-window 1 1h}]"), 0o600); err != nil {
		t.Fatal(err)
	}
	web, err := rules.OpenRequests(path, slog.New(slog.DiscardHandler))
	if err != nil {
		t.Fatal(err)
	}
	n := newNodeWith(t, &rules.Catalog{Requests: web})
	ctx := t.Context()

	n.has(except(ctx, n, "route:alice", block), "the keys of @route have the form all")
	n.ok(except(ctx, n, "route:"+caller, block))
	n.has(n.request("@route:all", caller), "blocked")
	n.has(n.request("@route:all", other), "ok")
	n.ok(Unblock(ctx, n, "route:"+caller))
	n.has(n.request("@route:all", caller), "quota")

	if k := n.look("route:all"); k.Allowed || len(k.Warnings) > 0 {
		t.Errorf("the spent route: %s %v", k.Why, k.Warnings)
	}
	n.ok(except(ctx, n, "route:all", raise))
	n.has(n.request("@route:all", other), "ok")
}
