package main

import (
	"context"
	"errors"
	"fmt"
	"log"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"time"

	"github.com/gomodule/redigo/redis"
)

// side is a way to run stint or its peer.
type side struct {
	nodes int
	// args is the command line of node i. There are four addresses a node: first all for clients, then all for Raft,
	// for Redis Cluster clients, and for metrics.
	args     func(i int, addrs []string) []string
	persists bool // it keeps its keys over a restart
	raft     bool
	cloud    bool // see inCloud
	optional bool // an older commit, which may lack a flag or a command

	restore []string // a command that runs in the folder of the first node, before its start
}

// program is stint, built from one commit.
type program struct {
	name     string
	binary   string
	source   string // directory
	flags    []string
	optional bool // as in side
}

func (p program) side(durability string, nodes int, flags ...string) side {
	strict := durability == "strict"
	return side{nodes: nodes, persists: durability != "none", raft: strict, optional: p.optional, args: func(i int, addrs []string) []string {
		args := []string{p.binary, "--addr", addrs[i], "--dir", "data", "--durability", durability}
		if strict {
			args = append(args, "--decision-timeout", "10s") // a slow disk is no error here
		}
		if raft := addrs[nodes : 2*nodes]; nodes > 1 {
			args = append(args, "--node-id", "n"+strconv.Itoa(i+1), "--raft-addr", raft[i], "--join", strings.Join(raft, ","), "--bootstrap-expect", strconv.Itoa(nodes))
		}
		return slices.Concat(args, p.flags, flags)
	}}
}

// impatient is the side with stint's default --decision-timeout, which bounds a client's wait in a failover.
func (s side) impatient() side {
	patient := s.args
	s.args = func(i int, addrs []string) []string {
		args := patient(i, addrs)
		at := slices.Index(args, "--decision-timeout")
		return slices.Delete(args, at, at+2)
	}
	return s
}

// build compiles stint as a release is: of a commit, or of the source as it is
// here if ref is empty.
func build(ctx context.Context, dir, ref string) (program, error) {
	run := func(in, name string, args ...string) (string, error) {
		cmd := exec.CommandContext(ctx, name, args...)
		cmd.Dir = in
		said, err := cmd.CombinedOutput()
		if err != nil {
			return "", errors.Join(ctx.Err(), fmt.Errorf("%s %s: %w\n%s", name, strings.Join(args, " "), err, said))
		}
		return strings.TrimSpace(string(said)), nil
	}
	dir, err := os.MkdirTemp(dir, "build-")
	if err != nil {
		return program{}, err
	}
	p := program{name: "here", binary: filepath.Join(dir, "stint"), source: "."}
	if ref != "" {
		p.name, err = run(".", "git", "rev-parse", "--verify", "--short", ref+"^{commit}")
		if err != nil {
			return program{}, err
		}
		archive := filepath.Join(dir, "source.tar")
		if _, err := run(".", "git", "archive", "--prefix=source/", "--output", archive, p.name); err != nil {
			return program{}, err
		}
		if _, err := run(dir, "tar", "xf", archive); err != nil {
			return program{}, err
		}
		p.source = filepath.Join(dir, "source")
	}
	log.Printf("build %s", p.name)
	if _, err := run(p.source, "go", "build", "-buildvcs=false", "-trimpath", "-pgo=auto", "-o", p.binary, "./cmd/stint"); err != nil {
		return program{}, err
	}
	return p, ctx.Err()
}

// server is a running side.
type server struct {
	side
	nodes []*process // the leader first
	addrs []string   // as in side.args
	proxy *process   // in the cloud
}

// addr is where clients reach the leader.
func (s *server) addr() string {
	if s.cloud {
		return s.addrs[2*len(s.nodes)+slices.Index(s.addrs, s.nodes[0].addr)]
	}
	return s.nodes[0].addr
}

// start starts the servers of a side, each in a new folder within dir.
func start(ctx context.Context, dir string, s side) (*server, error) {
	r, err := startEmpty(ctx, dir, s)
	if err == nil {
		r.nodes[0].prepare()
	}
	return r, err
}

// startEmpty is start without scripts and policies.
func startEmpty(ctx context.Context, dir string, s side) (*server, error) {
	n := s.nodes
	addrs, err := freeAddresses(4 * n)
	if err != nil {
		return nil, err
	}
	r := &server{side: s, addrs: addrs}
	if s.cloud {
		r.proxy, err = s.startProxy(ctx, dir, addrs)
		if err != nil {
			return nil, err
		}
	}
	for i, addr := range addrs[:n] {
		own, err := os.MkdirTemp(dir, "server-")
		if err == nil && i == 0 && s.restore != nil {
			err = runIn(ctx, own, s.restore)
		}
		var p *process
		if err == nil {
			p, err = startProcess(ctx, own, addr, s.args(i, addrs))
		}
		if err != nil {
			r.kill()
			return nil, err
		}
		r.nodes = append(r.nodes, p)
	}
	if err := r.awaitLeader(ctx); err != nil {
		r.kill()
		return nil, err
	}
	return r, nil
}

// runIn runs a command in a folder.
func runIn(ctx context.Context, dir string, args []string) error {
	cmd := exec.CommandContext(ctx, args[0], args[1:]...)
	cmd.Dir = dir
	if said, err := cmd.CombinedOutput(); err != nil {
		return fmt.Errorf("%s: %w\n%s", commandLine(args), err, said)
	}
	return nil
}

// kill ends the servers and removes what they kept.
func (s *server) kill() {
	for _, p := range append(slices.Clone(s.nodes), s.proxy) {
		if p != nil {
			p.end(syscall.SIGKILL)
			_ = os.RemoveAll(p.dir)
		}
	}
}

// leads reports whether p is a serving Raft leader, or a primary with all its replicas online.
func (s *server) leads(p *process) bool {
	if s.raft {
		text, _ := redis.String(p.ask("RAFT", "INFO"))
		return fieldOf(text, "state") == "leader" && fieldOf(text, "serving") == "1"
	}
	text, _ := p.info()
	return strings.Count(text, "state=online") == len(s.nodes)-1
}

// awaitLeader waits until a node leads, and puts it first.
func (s *server) awaitLeader(ctx context.Context) error {
	for deadline := time.Now().Add(30 * time.Second); time.Now().Before(deadline); {
		for i, p := range s.nodes {
			if s.leads(p) {
				s.nodes[0], s.nodes[i] = s.nodes[i], s.nodes[0]
				return nil
			}
		}
		if err := wait(ctx, 10*time.Millisecond); err != nil {
			return err
		}
	}
	return errors.New("no node became the leader within 30 seconds")
}

// usage returns the leader's INFO, and the user and system CPU time of all nodes
// in µs. INFO has it from getrusage; /proc/PID/stat counts in steps of 10 ms.
func (s *server) usage() (info string, cpu float64, err error) {
	for _, p := range slices.Backward(s.nodes) {
		if info, err = p.info(); err != nil {
			return "", 0, fmt.Errorf("INFO: %w", err)
		}
		cpu += 1e6 * (numberOf(info, "used_cpu_user") + numberOf(info, "used_cpu_sys"))
	}
	return info, cpu, nil
}

// wait waits, or returns ctx's error if that ends before.
func wait(ctx context.Context, d time.Duration) error {
	select {
	case <-time.After(d):
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}
