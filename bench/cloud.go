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

// The latency that the simulated cloud (the "cloud profile") adds to each fsync and each network round trip.
const (
	cloudSync      = 2 * time.Millisecond
	cloudRoundTrip = 800 * time.Microsecond
)

// slowSyncs is a command prefix that uses strace to delay every fsync and fdatasync.
//
// With -D, strace runs detached and exits with the server, so our child process is the server itself. With
// --seccomp-bpf, a thread stops at every system call until its first traced call, and afterwards only at traced
// calls. So the filter includes a call that each new thread makes: sigaltstack in Go, set_robust_list in glibc.
var slowSyncs = []string{"strace", "-D", "-f", "--seccomp-bpf", "-qq", "-o", os.DevNull, "-e", "trace=fsync,fdatasync,sigaltstack,set_robust_list",
	"-e", fmt.Sprintf("inject=fsync,fdatasync:delay_enter=%d", cloudSync.Microseconds())}

// withCloudLatency returns a copy of s with delayed fsyncs and a delaying proxy in front of each client and Raft
// port. The proxy listens on the Redis Cluster and metrics addresses (see deployment.args), which such a deployment
// does not otherwise use.
func (s deployment) withCloudLatency() deployment {
	baseArgs, n := s.args, s.nodes
	s.cloud = true
	s.args = func(i int, addrs []string) []string {
		args, proxied := baseArgs(i, addrs), addrs[2*n:4*n]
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

// proxyCommand returns the command line of the proxy that simulates cloud network latency.
func (s deployment) proxyCommand(addrs []string) []string {
	args := helperCommand("proxy")
	for i, to := range addrs[:2*s.nodes] {
		args = append(args, addrs[2*s.nodes+i], to)
	}
	return args
}

// startProxy starts the proxy that simulates cloud network latency, in a new subdirectory of dir.
func (s deployment) startProxy(ctx context.Context, dir string, addrs []string) (*process, error) {
	own, err := os.MkdirTemp(dir, "proxy-")
	if err != nil {
		return nil, err
	}
	return startAndAwaitReady(ctx, own, addrs[4*s.nodes-1], s.proxyCommand(addrs), func(p *process) error { return checkListening(p.addr) })
}

// prepareCloud creates r.cloudDir and verifies that fsyncs can be delayed. The directory is on tmpfs if possible,
// so that the real disk adds no latency. The caller must remove it.
func (r *benchRun) prepareCloud(ctx context.Context) (err error) {
	if _, err := exec.LookPath(slowSyncs[0]); err != nil {
		return fmt.Errorf("the cloud profile delays syncs with strace: install it, or choose other tables with -only: %w", err)
	}
	dir, free := "/dev/shm", 0
	if fields := strings.Fields(commandOutput("df", "-k", "--output=fstype,avail", dir)); len(fields) == 4 && fields[2] == "tmpfs" {
		free, _ = strconv.Atoi(fields[3])
	}
	if free < 1<<20 {
		log.Printf("%s is not a tmpfs with 1 GiB free, so the simulated cloud's fsync times include real disk latency", dir)
		dir = r.dir
	}
	r.cloudDir, err = os.MkdirTemp(dir, "stint-bench-")
	if err != nil {
		return err
	}
	return r.verifySlowSyncs(ctx)
}

// dataDir returns the directory under which the servers of s store their data.
func (r *benchRun) dataDir(s deployment) string {
	if s.cloud {
		return r.cloudDir
	}
	return r.dir
}

// verifySlowSyncs checks that an fsync under strace takes at least cloudSync.
func (r *benchRun) verifySlowSyncs(ctx context.Context) error {
	args := slices.Concat(slowSyncs, helperCommand("sync"))
	cmd := exec.CommandContext(ctx, args[0], args[1:]...)
	cmd.Dir = r.cloudDir
	text, err := cmd.CombinedOutput() // includes stderr, to catch strace's warning that it cannot use seccomp and would stop at every call
	took, parseErr := time.ParseDuration(string(text))
	switch {
	case err != nil || parseErr != nil:
		return fmt.Errorf("cannot delay fsync (requires strace 5.3 or later, ptrace and seccomp): %s: %v, output: %s", commandLine(args), cmd.ProcessState, text)
	case took < cloudSync:
		return fmt.Errorf("fsync under strace took %v, less than the injected delay of %v", took, cloudSync)
	}
	return nil
}

// planCloud plans the table that compares three stint nodes with replicated Redis, both under simulated cloud
// latency. The "floor" row, a no-op server, shows the round trip alone.
func (r *benchRun) planCloud(p program) tablePlan {
	allowed := throttle.forBuiltInGenerator("")
	limiter := r.replicatedLimiterSubjects()[0]
	limiter.deployment = limiter.withCloudLatency()
	return r.planCloudLoads([]subject{
		{name: stintThrottle, deployment: p.newDeployment("strict", 3).withCloudLatency(), request: allowed},
		limiter,
		{name: floorName, deployment: noOpBaseline.withCloudLatency(), request: allowed},
	})
}

func (r *benchRun) planCloudLoads(subjects []subject) tablePlan {
	return r.planRequestTable("cloud", 5, fewKeys, 3*r.duration, []loadShape{openLoopShape(3000), pipelinedShapes(1)[0]}, subjects)
}
