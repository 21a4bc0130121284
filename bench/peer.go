package main

import (
	"cmp"
	"context"
	"fmt"
	"os/exec"
	"path/filepath"
	"strings"
)

// peer is the Redis or Valkey that stint is compared with.
type peer struct {
	server, benchmark string // paths of the executables
	name, version     string
	increx            bool
}

// findPeer locates the server's executable. It looks for the benchmark tool in the same directory, and then on
// PATH.
func findPeer(server string) (peer, error) {
	path, err := exec.LookPath(server)
	if err == nil {
		path, err = filepath.Abs(path) // the server runs in another working directory
	}
	if err != nil {
		return peer{}, fmt.Errorf("%w: install Redis or Valkey and name its server with -peer PATH, or compare with a commit with -ref", err)
	}
	own, other := "redis-benchmark", "valkey-benchmark"
	if strings.HasPrefix(filepath.Base(path), "valkey") {
		own, other = other, own
	}
	dir := filepath.Dir(path)
	for _, name := range []string{filepath.Join(dir, own), filepath.Join(dir, other), own, other} {
		if tool, err := exec.LookPath(name); err == nil {
			return peer{server: path, benchmark: tool}, nil
		}
	}
	return peer{}, fmt.Errorf("neither %s nor %s is in %s or on PATH: install one (Debian, Ubuntu: redis-tools)", own, other, dir)
}

// detectVersion starts the server once, to learn its name and version and whether it supports INCREX.
func (p *peer) detectVersion(ctx context.Context, r *benchRun) error {
	return r.withServers(ctx, p.newDeployment("", 1), func(s *server) error {
		info, err := s.nodes[0].fetchInfo()
		if err != nil {
			return err
		}
		valkey := textField(info, "valkey_version")
		p.name, p.version = "Redis", cmp.Or(valkey, textField(info, "redis_version"))
		if valkey != "" {
			p.name = "Valkey"
		}
		_, err = s.nodes[0].sendCommand("INCREX", "k")
		p.increx = err == nil
		if p.increx || strings.Contains(err.Error(), "unknown command") {
			return nil
		}
		return err
	})
}

// rdbDeployment returns a single server that writes an RDB file at shutdown. RDB is the format that Redis loads
// fastest.
func (p peer) rdbDeployment() deployment {
	s := p.newDeployment("", 1, "--save", "86400", "1")
	s.persists = true
	return s
}

// newDeployment returns a primary with nodes-1 replicas. fsync is the appendfsync policy; if it is empty, nothing
// is persisted.
func (p peer) newDeployment(fsync string, nodes int, flags ...string) deployment {
	return deployment{nodes: nodes, args: func(i int, addrs []string) []string {
		host, port, _ := strings.Cut(addrs[i], ":")
		args := []string{p.server, "--bind", host, "--port", port, "--save", ""}
		if fsync != "" {
			// Disable AOF rewrites. They would affect only some rounds, and run in a child process whose CPU time
			// is not counted.
			args = append(args, "--appendonly", "yes", "--appendfsync", fsync, "--auto-aof-rewrite-percentage", "0")
		}
		if i > 0 {
			host, port, _ = strings.Cut(addrs[0], ":")
			args = append(args, "--replicaof", host, port)
		} else if nodes > 1 {
			args = append(args, "--repl-diskless-sync", "no") // a diskless sync would wait 5 s for more replicas
		}
		return append(args, flags...)
	}}
}
