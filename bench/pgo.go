package main

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"flag"
	"fmt"
	"log"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"time"

	"github.com/google/pprof/profile"
)

// pgoFile is the CPU profile used for profile-guided optimization of release builds.
const pgoFile = "cmd/stint/default.pgo"

// pgoPaths are the hot paths that the profile must have samples in.
var pgoPaths = slices.Concat(serialStages, []string{
	module + "engine.(*Tx).Throttle",
	module + "server/internal/command.runLimit",
	module + "server/internal/dispatch.(*Asker).AskChecks",
	module + "engine/data.", // sorted sets
	module + "engine.(*Keyspace).Apply",
	module + "cluster.(*Group).forwardToLeader",
})

// typicalMix models a typical workload: single commands, pipelines, the client packages' checks, libraries' scripts,
// and a few requests for other kinds of limiter. The first two entries match the redis-benchmark load of the
// published results.
var typicalMix = []mixEntry{
	{conns, 1, manyKeys, throttle.command},
	{conns, 16, manyKeys, throttle.command},
	{25, 1, 100_000, "THROTTLE b:# 10 20 1"},
	{25, 16, 1_000_000, "THROTTLE b:# 100 100/m"},
	{4, 64, 100_000, "THROTTLE b:# 10 20 1"},
	{4, 16, 100_000, "THROTTLE r:# 1000 1000/m 1 ID req-% TTL 1s"},
	{10, 16, 100_000, "CHECK p1 u:# 1" + requestID},
	{10, 16, manyKeys, twoLimitsCheck.command},
	{10, 1, manyKeys, twoLimitsCheck.command},
	{5, 16, 1_000, "CHECK single u:# 1" + requestID},
	{5, 16, 100_000, "CHECK p1 u:# 1 monthly u:# 1" + requestID},
	{4, 16, 100_000, "LIMIT p1 u:#"},
	{4, 16, 100_000, evalSHAPrefix("express") + "60000"},
	{4, 16, 100_000, evalSHAPrefix("flexible") + "1 60"},
	{4, 16, 100_000, evalSHAPrefix("gcra") + "1000000 1000000 60 1"},
	{2, 4, 100_000, "CL.THROTTLE c:# 14 30 60"},
	{2, 4, 100_000, "WINDOW s:# 100 10s 1 SLIDING"},
	{2, 4, 100_000, "WINDOW f:# 100 10s 1"},
}

// httpMix is the load over HTTP. Its entries run one after another, each for the same time.
var httpMix = []httpLoad{allowedChecks, deniedChecks, allowedChecks, limitCalls, allowedChecks}

// tlsMix is the load over TLS. Its pipelines are short, so that the work per record dominates.
var tlsMix = []mixEntry{
	{conns, 1, manyKeys, throttle.command},
	{10, 16, manyKeys, throttle.command},
	{10, 1, manyKeys, clientLibraryCheck.stint.command},
}

// leaderMix and followerMix are the load on a cluster. Most clients connect to the leader; a follower forwards the
// requests of the rest.
var (
	leaderMix = []mixEntry{
		{conns, 1, manyKeys, throttle.command},
		{25, 16, manyKeys, throttle.command},
		{10, 16, 100_000, "LIMIT p1 u:#"},
		{10, 16, 100_000, "CHECK p1 u:# 1" + requestID},
		{10, 16, manyKeys, twoLimitsCheck.command},
		{5, 16, 1_000, "CHECK single u:# 1" + requestID},
	}
	followerMix = []mixEntry{
		{25, 1, manyKeys, throttle.command},
		{5, 16, manyKeys, throttle.command},
		{5, 16, 100_000, "CHECK p1 u:# 1" + requestID},
		{5, 16, manyKeys, twoLimitsCheck.command},
	}
)

// pgoRun records the CPU profiles that writePGO merges.
type pgoRun struct {
	program
	dir string
}

// writePGO writes the merged CPU profiles of a single node with and without TLS, and of a leader and a follower.
func writePGO(ctx context.Context, args []string) error {
	f := flag.NewFlagSet("bench profile", flag.ContinueOnError)
	duration := f.Duration("d", 60*time.Second, "duration of all loads together")
	file := f.String("o", pgoFile, "`file` for the profile")
	if err := parseFlags(f, args); err != nil {
		return err
	}
	dir, err := os.MkdirTemp(cmp.Or(os.Getenv("TMPDIR"), "/var/tmp"), "stint-bench-") // on a disk, so that a sync takes time
	if err != nil {
		return err
	}
	defer os.RemoveAll(dir)
	p, err := buildStint(ctx, dir, "")
	if err != nil {
		return err
	}
	r := pgoRun{p, dir}
	var parts []*profile.Profile
	// PGO inlines the calls that account for most samples. The typical workload therefore gets most of the time, so
	// that the other phases do not displace THROTTLE's calls.
	for _, phase := range []struct {
		name    string
		percent time.Duration
		record  func(context.Context, time.Duration) ([]*profile.Profile, error)
	}{
		{"a single node", 54, r.profileSingleNode},
		{"TLS", 16, r.profileTLS},
		{"sliding logs", 10, r.profileSlidingLogs},
		{"three nodes", 20, r.profileCluster},
	} {
		log.Printf("profile %s", phase.name)
		recorded, err := phase.record(ctx, *duration*phase.percent/100)
		if err != nil {
			return fmt.Errorf("%s: %w", phase.name, err)
		}
		parts = append(parts, recorded...)
	}
	merged, err := profile.Merge(parts)
	if err != nil {
		return err
	}
	if err := requireSamples(merged, pgoPaths...); err != nil {
		return err
	}
	var data bytes.Buffer
	if err := merged.Write(&data); err != nil {
		return err
	}
	return os.WriteFile(*file, data.Bytes(), 0o644)
}

// profileSingleNode profiles one node under typicalMix and httpMix.
func (r pgoRun) profileSingleNode(ctx context.Context, d time.Duration) ([]*profile.Profile, error) {
	rules := filepath.Join(r.dir, "rules.yaml")
	if err := os.WriteFile(rules, []byte("rules:\n"+allowingRule+denyingRule), 0o600); err != nil {
		return nil, err
	}
	s, err := startServers(ctx, r.dir, r.newDeployment("interval", 1, "--rules", rules).withPort("--http-addr").withPprof())
	if err != nil {
		return nil, err
	}
	defer s.kill()
	addr := s.nodes[0].flagValue("--http-addr")
	if err := deniedChecks.createKeys(ctx, addr); err != nil {
		return nil, attachLogs(err, s.nodes...)
	}
	return profileUnderLoad(ctx, d, s.nodes, newMixedLoad(s.nodes[0], typicalMix), func(context.Context) error {
		for _, l := range httpMix {
			// HTTP gets only d/4, so that the Redis protocol dominates the profile.
			if _, err := l.send(ctx, addr, d/4/time.Duration(len(httpMix))); err != nil {
				return err
			}
		}
		return nil
	})
}

// profileTLS profiles one node under tlsMix.
func (r pgoRun) profileTLS(ctx context.Context, d time.Duration) ([]*profile.Profile, error) {
	s, err := startServers(ctx, r.dir, r.newDeployment("interval", 1).withTLS().withPprof())
	if err != nil {
		return nil, err
	}
	defer s.kill()
	return profileUnderLoad(ctx, d, s.nodes, newMixedLoad(s.nodes[0], tlsMix))
}

// profileSlidingLogs profiles each variant in slidingLogs, on a small and a large sorted set.
func (r pgoRun) profileSlidingLogs(ctx context.Context, d time.Duration) ([]*profile.Profile, error) {
	s, err := startServers(ctx, r.dir, r.newDeployment("interval", 1).withPprof())
	if err != nil {
		return nil, err
	}
	defer s.kill()
	var loads []func(context.Context) error
	for i, way := range slidingLogs {
		for _, members := range []int{smallSet, largeSet} {
			loads = append(loads, func(context.Context) error {
				_, err := measureSortedSetCPU(s, way.commands, members+i, d) // the key is derived from the size, so +i gives each variant its own key
				return err
			})
		}
	}
	return profileUnderLoad(ctx, d, s.nodes, loads...)
}

// profileCluster profiles a leader and a follower, both under client load.
func (r pgoRun) profileCluster(ctx context.Context, d time.Duration) ([]*profile.Profile, error) {
	s, err := startServers(ctx, r.dir, r.newDeployment("strict", 3).withPprof())
	if err != nil {
		return nil, err
	}
	defer s.kill()
	return profileUnderLoad(ctx, d, s.nodes[:2], newMixedLoad(s.nodes[0], leaderMix), newMixedLoad(s.nodes[1], followerMix))
}

// newMixedLoad wraps runMixedLoad as a load function for profileUnderLoad.
func newMixedLoad(to *process, mix []mixEntry) func(context.Context) error {
	return func(ctx context.Context) error {
		if n := runMixedLoad(ctx, to, mix); n > 0 {
			return fmt.Errorf("the load had %d errors, so the profile was not written", n)
		}
		return nil
	}
}

// profileUnderLoad records a CPU profile of each node while the loads run. The loads' context is cancelled when
// profiling ends.
func profileUnderLoad(ctx context.Context, d time.Duration, nodes []*process, loads ...func(context.Context) error) ([]*profile.Profile, error) {
	loaded, stop := context.WithCancel(ctx)
	var loading, profiling sync.WaitGroup
	loadErrors := make([]error, len(loads))
	for i, run := range loads {
		loading.Go(func() { loadErrors[i] = run(loaded) })
	}
	profiles, profileErrors := make([]*profile.Profile, len(nodes)), make([]error, len(nodes))
	for i, node := range nodes {
		profiling.Go(func() { profiles[i], profileErrors[i] = node.profileCPU(ctx, d) })
	}
	profiling.Wait()
	stop()
	loading.Wait()
	return profiles, attachLogs(errors.Join(slices.Concat(profileErrors, loadErrors)...), nodes...)
}
