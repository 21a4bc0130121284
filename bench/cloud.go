package main

import (
	"context"
	"fmt"
	"log"
	"os"
	"os/exec"
	"slices"
	"strconv"
	"strings"
	"time"
)

// What the cloud profile adds to each sync and to each hop.
const (
	cloudSync      = 2 * time.Millisecond
	cloudRoundTrip = 800 * time.Microsecond
)

// slowSyncs is a command line that delays the syncs of the command after it.
//
// With -D the tracer is a detached process that ends with the server, so the process that was started is the server.
// With --seccomp-bpf only the traced calls stop a thread, but only once it has made one of them: before that, all do.
// So a call is traced with which each thread begins: sigaltstack in Go, set_robust_list in glibc.
var slowSyncs = []string{"strace", "-D", "-f", "--seccomp-bpf", "-qq", "-o", os.DevNull, "-e", "trace=fsync,fdatasync,sigaltstack,set_robust_list",
	"-e", fmt.Sprintf("inject=fsync,fdatasync:delay_enter=%d", cloudSync.Microseconds())}

// inCloud is the side with slow syncs, and with a proxy before each port. The proxy takes the second half of the
// addresses, which such a side has no other use for, and forwards each to its counterpart in the first half.
func (s side) inCloud() side {
	near, n := s.args, s.nodes
	s.cloud = true
	s.args = func(i int, addrs []string) []string {
		args, proxied := near(i, addrs), addrs[2*n:4*n]
		if at := slices.Index(args, "--join"); at >= 0 {
			args[at+1] = strings.Join(proxied[n:], ",")
			args = append(args, "--raft-advertise", proxied[n+i])
		}
		if at := slices.Index(args, "--replicaof"); at >= 0 {
			args[at+1], args[at+2], _ = strings.Cut(proxied[0], ":")
		}
		return slices.Concat(slowSyncs, args)
	}
	return s
}

// proxyCommand is the command line of the proxy of a side in the cloud.
func (s side) proxyCommand(addrs []string) []string {
	args := helperCommand("proxy")
	for i, to := range addrs[:2*s.nodes] {
		args = append(args, addrs[2*s.nodes+i], to)
	}
	return args
}

// startProxy runs the proxy of a side in the cloud, in a new folder within dir.
func (s side) startProxy(ctx context.Context, dir string, addrs []string) (*process, error) {
	own, err := os.MkdirTemp(dir, "proxy-")
	if err != nil {
		return nil, err
	}
	return startUntil(ctx, own, addrs[4*s.nodes-1], s.proxyCommand(addrs), func(p *process) error { return listening(p.addr) })
}

// prepareCloud checks that syncs can be delayed, and makes a directory in memory, where the disk adds nothing to them.
// The caller removes r.cloudDir.
func (r *run) prepareCloud(ctx context.Context) (err error) {
	if _, err := exec.LookPath(slowSyncs[0]); err != nil {
		return fmt.Errorf("the cloud profile delays syncs with strace: install it, or choose other tables with -only: %w", err)
	}
	dir, free := "/dev/shm", 0
	if words := strings.Fields(said("df", "-k", "--output=fstype,avail", dir)); len(words) == 4 && words[2] == "tmpfs" {
		free, _ = strconv.Atoi(words[3])
	}
	if free < 1<<20 {
		log.Printf("%s is no tmpfs with 1 GiB free, so the syncs of the cloud profile include the disk's", dir)
		dir = r.dir
	}
	r.cloudDir, err = os.MkdirTemp(dir, "stint-bench-")
	if err != nil {
		return err
	}
	_, err = r.timeSync(ctx, floor.inCloud())
	return err
}

// dirOf is where the servers of a side keep their data.
func (r *run) dirOf(s side) string {
	if s.cloud {
		return r.cloudDir
	}
	return r.dir
}

// timeSync measures a sync as the servers of a side get it.
func (r *run) timeSync(ctx context.Context, s side) (time.Duration, error) {
	args := helperCommand("sync")
	if s.cloud {
		args = slices.Concat(slowSyncs, args)
	}
	cmd := exec.CommandContext(ctx, args[0], args[1:]...)
	cmd.Dir = r.dirOf(s)
	text, err := cmd.CombinedOutput() // with strace's warning if it cannot use seccomp, and would stop every call
	took, unread := time.ParseDuration(string(text))
	switch {
	case err != nil || unread != nil:
		return 0, fmt.Errorf("%s (it needs strace 5.3 or later, ptrace and seccomp) ended with %v and said: %s", commandLine(args), cmd.ProcessState, text)
	case s.cloud && took < cloudSync:
		return 0, fmt.Errorf("a sync under strace took %v, less than its delay of %v", took, cloudSync)
	}
	return took, nil
}

// measureDelays measures a sync, and the round trip of a single client to the floor.
func measureDelays(ctx context.Context, r *run, t *table, s subject) error {
	took, err := r.timeSync(ctx, s.side)
	if err != nil {
		return err
	}
	t.add(s.name, "sync, ms", 1000*took.Seconds())
	return r.with(ctx, s.side, func(on *server) error {
		o, err := job{request: s.request, shape: shape{conns: 1, depth: 1}, keys: 1, duration: r.duration / 2}.runBuiltIn(ctx, on.addr())
		if err == nil {
			t.add(s.name, "round trip, ms", o.p50)
		}
		return err
	})
}

// delays shows what the two profiles really are. It is measured and published with the table "cloud".
func (r *run) delays(cloud part) part {
	p := part{table: r.report.table("delays"), rounds: 3}
	if len(cloud.steps) == 0 {
		return p
	}
	for _, s := range []subject{{name: "cloud", side: floor.inCloud(), request: throttle}, {name: "loopback", side: floor, request: throttle}} {
		p.steps = append(p.steps, step{name: s.name, measure: func(ctx context.Context) error { return measureDelays(ctx, r, p.table, s) }})
	}
	return p
}

// cloud compares three nodes with replicated Redis and the floor, with the delays and without them.
func (r *run) cloud(p program) part {
	allowed := throttle.builtIn("")
	limiter := r.peerLimiters("", r.peer.side("always", 3), "")[0]
	limiter.request = limiter.builtIn("WAIT 1 0")
	sides := []subject{
		{name: "stint", side: p.side("strict", 3), request: allowed},
		limiter,
		{name: floorName, side: floor, request: allowed},
	}
	profiles := []string{"cloud, ", "loopback, "}
	var subjects []subject
	for i, profile := range profiles {
		for _, s := range sides {
			s.name = profile + s.name
			if i == 0 {
				s.side = s.inCloud()
			}
			subjects = append(subjects, s)
		}
	}
	paced, saturating := atRate(3000), pipelines(1)[0]
	part := r.requests("cloud", 5, fewKeys, 3*r.duration, []shape{paced, saturating}, subjects)
	for _, profile := range profiles {
		divide := func(s shape, name, column string) ratio {
			row := s.row(profile + limiter.name)
			return ratio{at: cell{row, name + ", stint ÷ row"}, of: cell{s.row(profile + "stint"), column}, to: cell{row, column}}
		}
		part.ratios = append(part.ratios, divide(paced, "p50", p50Column), divide(paced, "CPU", cpuColumn), divide(saturating, "requests/s", rateColumn))
	}
	return part
}
