//go:build integration

package main

import (
	"bytes"
	"context"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/gomodule/redigo/redis"

	"github.com/stint-dev/stint/cluster"
	"github.com/stint-dev/stint/cmd/stint/e2e/testnet"
	"github.com/stint-dev/stint/cmd/stint/internal/cli"
	"github.com/stint-dev/stint/server/embedded"
)

// backedUp is a strict server in this process, to back up or to restore.
type backedUp struct {
	*embedded.Server
	t          *testing.T
	addr, raft string
	conn       redis.Conn
}

// shardConfig is that of a cluster of one node.
func shardConfig(t *testing.T, dir string) embedded.Config {
	addr := testnet.Addr(t)
	return embedded.Config{Dir: dir, Raft: embedded.Raft{NodeID: "n", Addr: addr, Join: []string{addr}, BootstrapExpect: 1, ElectionTimeout: 200 * time.Millisecond}}
}

func serveForBackup(t *testing.T, c embedded.Config) *backedUp {
	t.Helper()
	c.Addrs, c.DecisionTimeout = []string{"127.0.0.1:0"}, testnet.Patience
	c.Logger = slog.New(slog.DiscardHandler)
	s, err := embedded.Start(t.Context(), c)
	if err != nil {
		t.Fatal(err)
	}
	n := &backedUp{Server: s, t: t, addr: s.Addrs().Redis[0].String(), raft: c.Raft.Addr}
	t.Cleanup(n.stop)
	n.conn, err = redis.Dial("tcp", n.addr)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { n.conn.Close() })
	n.until("RAFT INFO", "state:leader")
	return n
}

func (n *backedUp) stop() {
	if err := n.Shutdown(context.Background()); err != nil {
		n.t.Error(err)
	}
}

// send returns the reply, or the error.
func (n *backedUp) send(command string) string {
	words := strings.Fields(command)
	reply, err := n.conn.Do(words[0], redis.Args{}.AddFlat(words[1:])...)
	if err != nil {
		return "error: " + err.Error()
	}
	return strings.NewReplacer("%!s(int64=", "", ")", "").Replace(fmt.Sprintf("%s", reply))
}

// want checks the first reply to a command that is not CLUSTERDOWN.
func (n *backedUp) want(command, want string) {
	n.t.Helper()
	awaitText(n.t, want, func() string {
		got := n.send(command)
		if !strings.HasPrefix(got, want) && !strings.HasPrefix(got, "error: CLUSTERDOWN") {
			n.t.Fatalf("%.80s = %.200s, want %.200s", command, got, want)
		}
		return got
	})
}

// until repeats a command until its reply contains a text.
func (n *backedUp) until(command, want string) {
	n.t.Helper()
	awaitText(n.t, want, func() string { return n.send(command) })
}

// backUp repeats stint backup until its output contains a text.
func (n *backedUp) backUp(file, want string) {
	n.t.Helper()
	awaitText(n.t, want, func() string {
		var out bytes.Buffer
		run(&process{[]string{"backup", file, "--from", n.addr}, nil, &out, &out})
		return out.String()
	})
}

// firstWrite calls a function when a backup begins to arrive.
type firstWrite func()

func (f *firstWrite) Write(b []byte) (int, error) {
	if *f != nil {
		(*f)()
		*f = nil
	}
	return len(b), nil
}

func TestBackupAndRestoreOfShards(t *testing.T) {
	const keys, script = 12, "return(7)"
	top := t.TempDir()
	path := func(name string) string { return filepath.Join(top, name) }
	var set [3]*backedUp
	for i := range set {
		set[i] = serveForBackup(t, shardConfig(t, t.TempDir()))
	}
	first := set[0]
	first.want("POLICY SET api 100 1/d", "OK")
	first.want("OVERRIDE SET api 10.0.0.0/8 BLOCK", "OK")
	sha := first.send("SCRIPT LOAD " + script)
	long := func(i int) string { return strings.Repeat(fmt.Sprintf("%03d,", i), 25_000) } // so that snapshots have several parts
	for i := range keys {
		first.want(fmt.Sprintf("LIMIT api k%d %d", i, i+1), "[1 ")
		first.want(fmt.Sprintf("OVERRIDE SET api blocked%d BLOCK", i), "OK")
		first.want(fmt.Sprintf("SET long%d %s", i, long(i)), "OK")
	}
	verify := func(through ...*backedUp) {
		t.Helper()
		for _, n := range through {
			n.want("DBSIZE", fmt.Sprint(2*keys))
			for i := range keys {
				n.want(fmt.Sprintf("LIMIT api k%d 0 PEEK", i), fmt.Sprintf("[1 100 %d ", 99-i))
				n.want(fmt.Sprintf("LIMIT api blocked%d", i), "[0 100 0 -1 -1 blocked")
				n.want(fmt.Sprintf("LIMIT api 10.0.0.%d", i), "[0 100 0 -1 -1 blocked")
				n.want(fmt.Sprintf("GET long%d", i), long(i))
			}
			n.want("EVALSHA "+sha+" 0", "7")
		}
	}
	first.backUp(path("unsharded"), "copied the state of cluster")
	for i, n := range set[1:] {
		n.want("DBSIZE", "0")
		first.want("SHARDS ADD "+n.raft, fmt.Sprint(i+2))
	}

	t.Log("a backup during a rebalance")
	first.until("SHARDS REBALANCE", "[moved")
	set[1].backUp(path("moving"), "copied the state of 3 shards")
	first.until("SHARDS REBALANCE", "done 1")
	set[2].backUp(path("backup"), " 38 keys")
	wantTool(t, cli.ExitOK, []string{"inspect", path("backup")}, "with 3 shards", "one owner for each slot", "\n3  ", " 5461 ")
	first.want("POLICY DEL api", "1") // the copies must not learn of it

	t.Log("merged")
	wantTool(t, cli.ExitOK, []string{"restore", path("moving"), "--dir", path("merged")}, "3 shards", "38 keys")
	merged := serveForBackup(t, embedded.Config{Dir: path("merged"), Durability: embedded.DurabilityStrict})
	verify(merged)
	merged.want("MSET a 1 b 2", "OK")

	t.Log("shard by shard")
	var copies [3]*backedUp
	for i := range copies {
		id := fmt.Sprint(i + 1)
		wantTool(t, cli.ExitOK, []string{"restore", path("backup"), "--dir", path(id), "--shard", id}, "restored shard "+id)
		wantTool(t, cli.ExitOK, []string{"inspect", path(id)}, "is shard "+id+" of a restored backup")
		if _, err := embedded.Start(t.Context(), embedded.Config{Dir: path(id), Durability: embedded.DurabilityStrict}); !strings.Contains(fmt.Sprint(err), "through their Raft ports") {
			t.Fatalf("a shard without a Raft port: %v", err)
		}
		copies[i] = serveForBackup(t, shardConfig(t, path(id)))
		copies[i].until("SHARDS LIST", "its address is unknown")
	}
	copies[0].want("DBSIZE", "error: CLUSTERDOWN")
	first.want("SHARDS ADD "+copies[1].raft, "error: ERR the cluster at "+copies[1].raft+" is not added: it is shard 2 of another cluster")
	copies[0].want("SHARDS ADD "+set[1].raft, "error: ERR the cluster at "+set[1].raft+" is not added: it is shard 2 of another cluster")
	copies[0].want("SHARDS ADD "+copies[2].raft, "3")
	copies[0].want("SHARDS ADD "+copies[1].raft, "2")
	verify(copies[:]...)
	copies[1].until("SHARDS REMOVE 3", "done 1")
	verify(copies[0])

	t.Log("bad input")
	whole, err := os.ReadFile(path("backup"))
	if err != nil {
		t.Fatal(err)
	}
	last := bytes.LastIndex(whole, []byte(cluster.BackupMagic))
	for want, b := range map[string][]byte{"shard 3 is missing": whole[:last], "truncated": whole[:len(whole)-1], "snapshot of shard 3 alone": whole[last:]} {
		if err := os.WriteFile(path("bad"), b, 0o600); err != nil {
			t.Fatal(err)
		}
		wantTool(t, cli.ExitFailure, []string{"restore", path("bad"), "--dir", path("none")}, want)
		wantTool(t, cli.ExitFailure, []string{"restore", path("bad"), "--dir", path("none"), "--shard", "1"}, want)
	}
	wantTool(t, cli.ExitFailure, []string{"restore", path("backup"), "--dir", path("none"), "--shard", "0"}, "has no shard 0: give --shard one of 1, 2, 3")
	wantTool(t, cli.ExitFailure, []string{"restore", path("unsharded"), "--dir", path("none"), "--shard", "1"}, "without --shard")
	for want, b := range map[string][]byte{"snapshot of shard 3 alone": whole[last:], "backup of all shards": whole} {
		dir := t.TempDir()
		if err := os.WriteFile(filepath.Join(dir, cluster.ImportFile), b, 0o600); err != nil {
			t.Fatal(err)
		}
		if _, err := embedded.Start(t.Context(), shardConfig(t, dir)); !strings.Contains(fmt.Sprint(err), want) {
			t.Errorf("a node begins with a file that was not restored: %v, want %q", err, want)
		}
	}

	t.Log("a shard stops")
	stop := firstWrite(set[2].stop)
	awaitText(t, "the snapshot of shard 3 cannot be fetched", func() string { return fmt.Sprint(first.Backup(t.Context(), &stop)) })
	set[1].backUp(path("none"), "a backup needs all shards: shard 3")
	if left, _ := filepath.Glob(path("none*")); left != nil {
		t.Errorf("commands that have failed leave %q", left)
	}
}
