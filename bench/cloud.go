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

// withCloudLatency is the side with slow syncs, and with a proxy before each port. The proxy takes the second half of the
// addresses, which such a side has no other use for, and forwards each to its counterpart in the first half.
func (s deployment) withCloudLatency() deployment {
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
func (s deployment) proxyCommand(addrs []string) []string {
	args := helperCommand("proxy")
	for i, to := range addrs[:2*s.nodes] {
		args = append(args, addrs[2*s.nodes+i], to)
	}
	return args
}

// startProxy runs the proxy of a side in the cloud, in a new folder within dir.
func (s deployment) startProxy(ctx context.Context, dir string, addrs []string) (*process, error) {
	own, err := os.MkdirTemp(dir, "proxy-")
	if err != nil {
		return nil, err
	}
	return startAndAwaitReady(ctx, own, addrs[4*s.nodes-1], s.proxyCommand(addrs), func(p *process) error { return checkListening(p.addr) })
}

// prepareCloud checks that syncs can be delayed, and makes a directory in memory, where the disk adds nothing to them.
// The caller removes r.cloudDir.
func (r *benchRun) prepareCloud(ctx context.Context) (err error) {
	if _, err := exec.LookPath(slowSyncs[0]); err != nil {
		return fmt.Errorf("the cloud profile delays syncs with strace: install it, or choose other tables with -only: %w", err)
	}
	dir, free := "/dev/shm", 0
	if fields := strings.Fields(commandOutput("df", "-k", "--output=fstype,avail", dir)); len(fields) == 4 && fields[2] == "tmpfs" {
		free, _ = strconv.Atoi(fields[3])
	}
	if free < 1<<20 {
		log.Printf("%s is no tmpfs with 1 GiB free, so the syncs of the cloud profile include the disk's", dir)
		dir = r.dir
	}
	r.cloudDir, err = os.MkdirTemp(dir, "stint-bench-")
	if err != nil {
		return err
	}
	return r.verifySlowSyncs(ctx)
}

// dataDir is where the servers of a side keep their data.
func (r *benchRun) dataDir(s deployment) string {
	if s.cloud {
		return r.cloudDir
	}
	return r.dir
}

// verifySlowSyncs checks that a sync in the cloud takes at least its delay.
func (r *benchRun) verifySlowSyncs(ctx context.Context) error {
	args := slices.Concat(slowSyncs, helperCommand("sync"))
	cmd := exec.CommandContext(ctx, args[0], args[1:]...)
	cmd.Dir = r.cloudDir
	text, err := cmd.CombinedOutput() // with strace's warning if it cannot use seccomp, and would stop every call
	took, unread := time.ParseDuration(string(text))
	switch {
	case err != nil || unread != nil:
		return fmt.Errorf("%s (it needs strace 5.3 or later, ptrace and seccomp) ended with %v and said: %s", commandLine(args), cmd.ProcessState, text)
	case took < cloudSync:
		return fmt.Errorf("a sync under strace took %v, less than its delay of %v", took, cloudSync)
	}
	return nil
}

// planCloud compares three nodes with replicated Redis, both with the delays. The floor shows the round trip alone.
func (r *benchRun) planCloud(p program) tablePlan {
	allowed := throttle.forBuiltInGenerator("")
	limiter := r.replicatedLimiterSubjects()[0]
	limiter.deployment = limiter.withCloudLatency()
	return r.planRequestTable("cloud", 5, fewKeys, 3*r.duration, []loadShape{openLoopShape(3000), pipelinedShapes(1)[0]}, []subject{
		{name: stintThrottle, deployment: p.newDeployment("strict", 3).withCloudLatency(), request: allowed},
		limiter,
		{name: floorName, deployment: floor.withCloudLatency(), request: allowed},
	})
}
