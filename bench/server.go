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

// deployment describes how to run one or more nodes of stint, Redis or Valkey.
type deployment struct {
	nodes int
	// args returns the command line of node i. addrs holds four groups of addresses, each with one address per
	// node: clients, Raft, Redis Cluster clients, and metrics.
	args     func(i int, addrs []string) []string
	persists bool // whether keys survive a restart
	raft     bool
	cloud    bool // see withCloudLatency
	optional bool // tolerate failures, because an older commit may lack a flag or a command

	restore []string // command to run in the first node's directory before that node starts
}

// program is stint, built from one commit.
type program struct {
	name     string
	binary   string
	source   string // directory of the source tree
	flags    []string
	optional bool // see deployment.optional
}

func (p program) newDeployment(durability string, nodes int, flags ...string) deployment {
	strict := durability == "strict"
	return deployment{nodes: nodes, persists: durability != "none", raft: strict, optional: p.optional, args: func(i int, addrs []string) []string {
		args := []string{p.binary, "--addr", addrs[i], "--dir", "data", "--durability", durability}
		if strict {
			args = append(args, "--decision-timeout", "10s") // so that a slow disk does not fail the benchmark
		}
		if raft := addrs[nodes : 2*nodes]; nodes > 1 {
			args = append(args, "--node-id", "n"+strconv.Itoa(i+1), "--raft-addr", raft[i], "--join", strings.Join(raft, ","), "--bootstrap-expect", strconv.Itoa(nodes))
		}
		return slices.Concat(args, p.flags, flags)
	}}
}

// withDefaultDecisionTimeout returns a copy of s that uses stint's default --decision-timeout, which bounds a
// client's wait during a failover.
func (s deployment) withDefaultDecisionTimeout() deployment {
	baseArgs := s.args
	s.args = func(i int, addrs []string) []string {
		args := baseArgs(i, addrs)
		at := slices.Index(args, "--decision-timeout")
		return slices.Delete(args, at, at+2)
	}
	return s
}

// buildStint compiles stint like a release. It builds the commit ref, or the working tree if ref is empty.
func buildStint(ctx context.Context, dir, ref string) (program, error) {
	run := func(in, name string, args ...string) (string, error) {
		cmd := exec.CommandContext(ctx, name, args...)
		cmd.Dir = in
		output, err := cmd.CombinedOutput()
		if err != nil {
			return "", errors.Join(ctx.Err(), fmt.Errorf("%s %s: %w\n%s", name, strings.Join(args, " "), err, output))
		}
		return strings.TrimSpace(string(output)), nil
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

// server is a running deployment.
type server struct {
	deployment
	nodes []*process // the leader first
	addrs []string   // see deployment.args
	proxy *process   // the delaying proxy; nil without simulated cloud latency
}

// leaderAddr returns the address at which clients reach the leader, through the proxy if there is one.
func (s *server) leaderAddr() string {
	if s.cloud {
		return s.addrs[2*len(s.nodes)+slices.Index(s.addrs, s.nodes[0].addr)]
	}
	return s.nodes[0].addr
}

// startServers starts the nodes of s, each in a new subdirectory of dir, and loads the scripts and policies.
func startServers(ctx context.Context, dir string, s deployment) (*server, error) {
	r, err := startEmptyServers(ctx, dir, s)
	if err == nil {
		r.nodes[0].loadScriptsAndPolicies()
	}
	return r, err
}

// startEmptyServers is like startServers, but loads no scripts or policies.
func startEmptyServers(ctx context.Context, dir string, s deployment) (*server, error) {
	n := s.nodes
	addrs, err := freeAddresses(4 * n)
	if err != nil {
		return nil, err
	}
	r := &server{deployment: s, addrs: addrs}
	if s.cloud {
		r.proxy, err = s.startProxy(ctx, dir, addrs)
		if err != nil {
			return nil, err
		}
	}
	for i, addr := range addrs[:n] {
		own, err := os.MkdirTemp(dir, "server-")
		if err == nil && i == 0 && s.restore != nil {
			err = runInDir(ctx, own, s.restore)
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
		defer r.kill()
		return nil, attachLogs(err, r.nodes...)
	}
	return r, nil
}

// runInDir runs a command in dir. If the command fails, the error includes its output.
func runInDir(ctx context.Context, dir string, args []string) error {
	cmd := exec.CommandContext(ctx, args[0], args[1:]...)
	cmd.Dir = dir
	if output, err := cmd.CombinedOutput(); err != nil {
		return fmt.Errorf("%s: %w\n%s", commandLine(args), err, output)
	}
	return nil
}

// kill kills all processes of the deployment, and removes their directories.
func (s *server) kill() {
	for _, p := range append(slices.Clone(s.nodes), s.proxy) {
		if p != nil {
			p.signalAndWait(syscall.SIGKILL)
			_ = os.RemoveAll(p.dir)
		}
	}
}

// isLeader reports whether p is a serving Raft leader, or a primary with all its replicas online.
func (s *server) isLeader(p *process) bool {
	if s.raft {
		text, _ := redis.String(p.sendCommand("RAFT", "INFO"))
		return textField(text, "state") == "leader" && textField(text, "serving") == "1"
	}
	text, _ := p.fetchInfo()
	return strings.Count(text, "state=online") == len(s.nodes)-1
}

// awaitLeader waits until there is a leader, and moves it to s.nodes[0].
func (s *server) awaitLeader(ctx context.Context) error {
	for deadline := time.Now().Add(30 * time.Second); time.Now().Before(deadline); {
		for i, p := range s.nodes {
			if s.isLeader(p) {
				s.nodes[0], s.nodes[i] = s.nodes[i], s.nodes[0]
				return nil
			}
		}
		if err := sleep(ctx, 10*time.Millisecond); err != nil {
			return err
		}
	}
	return errors.New("no node became the leader within 30 seconds")
}

// readInfoAndCPU returns the leader's INFO, and the total user and system CPU time of all nodes in µs. INFO's
// times come from getrusage, which is more precise than the 10 ms ticks of /proc/PID/stat.
func (s *server) readInfoAndCPU() (info string, cpu float64, err error) {
	for _, p := range slices.Backward(s.nodes) {
		if info, err = p.fetchInfo(); err != nil {
			return "", 0, fmt.Errorf("INFO: %w", err)
		}
		cpu += cpuMicroseconds(info)
	}
	return info, cpu, nil
}

// cpuMicroseconds returns the user and system CPU time that a reply to INFO reports.
func cpuMicroseconds(info string) float64 {
	return 1e6 * (numericField(info, "used_cpu_user") + numericField(info, "used_cpu_sys"))
}

// sleep waits for d. If ctx ends first, it returns ctx's error.
func sleep(ctx context.Context, d time.Duration) error {
	select {
	case <-time.After(d):
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}
