package main

import (
	"cmp"
	"context"
	"errors"
	"flag"
	"fmt"
	"log"
	"os"
	"regexp"
	"slices"
	"strings"
	"time"
)

// standardDuration is the duration of one measurement in a published run.
const standardDuration = 400 * time.Millisecond

// options are the flags of a comparison.
type options struct {
	server, ref, newer, flags string
	only                      *regexp.Regexp
	tables                    []string // published tables selected by -only; nil unless -only is a list of their names
	rounds                    int      // 0 uses each table's default
	duration                  time.Duration
	settleTime                time.Duration // time to wait before reading memory use
	keyCounts                 []int64       // key counts at which memory use is read
	out                       string        // directory for the page and its charts; if empty, results are only printed
}

// benchRun is a comparison in progress.
type benchRun struct {
	options
	dir           string             // parent of the servers' data directories
	cloudDir      string             // like dir, for servers with simulated cloud latency
	reusedServers map[string]*server // servers reused until the current table is done, by subject name
	peer          peer
	ratioLabel    string // heading for ratio columns, such as "stint ÷ Redis"
	report        report
}

func parseOptions(args []string) (options, error) {
	o := options{settleTime: 3 * time.Second, keyCounts: []int64{1_000_000, 10_000_000}}
	f := flag.NewFlagSet("bench", flag.ContinueOnError)
	f.StringVar(&o.server, "peer", "redis-server", "the redis-server or valkey-server `program` to compare with")
	f.StringVar(&o.ref, "ref", "", "compare with this `commit` instead of a peer")
	f.StringVar(&o.newer, "new", "", "measure this `commit` instead of the working tree")
	only := f.String("only", "", "measure only these `tables`, separated by commas: "+strings.Join(publishedNames, ", ")+", or those that are only printed: "+strings.Join(extraNames, ", ")+"; or the rows where 'table: row' matches a regexp. -ref has results, tls, cloud, ceiling, two-limits, durability, failover, commands, limiters, check-cost, zset, memory and patterns, and also instructions, start and engine")
	f.IntVar(&o.rounds, "rounds", 0, "rounds of every table (default: each has its own)")
	f.DurationVar(&o.duration, "d", standardDuration, "duration of one measurement of results; the other tables scale with it")
	f.StringVar(&o.flags, "flags", "", "more flags for stint, separated by spaces")
	f.StringVar(&o.out, "out", "", "write the page and charts to this `directory` (default: "+publishedDir+", if there is no flag but -peer and -only with tables)")
	short := f.Bool("short", false, "one short round, to see that everything works")
	err := parseFlags(f, args)
	if err != nil {
		return o, err
	}
	names := strings.Split(*only, ",")
	among := func(known []string) bool {
		return !slices.ContainsFunc(names, func(name string) bool { return !slices.Contains(known, name) })
	}
	whole := *only == "" || among(publishedNames)
	switch {
	case *only == "" && o.ref != "": // the empty pattern selects every table
	case *only == "":
		*only = "^(" + strings.Join(publishedNames, "|") + "):"
	case whole:
		o.tables = names
		fallthrough
	case among(slices.Concat(publishedNames, extraNames, commitNames)):
		*only = "^(" + strings.Join(names, "|") + "):"
	}
	o.only, err = regexp.Compile(*only)
	if err != nil {
		return o, fmt.Errorf("-only: %w", err)
	}
	const shortest = 100 * time.Millisecond
	if *short {
		o.rounds, o.duration, o.settleTime, o.keyCounts = cmp.Or(o.rounds, 1), shortest, shortest, []int64{20_000, 100_000}
	}
	standard := whole
	f.Visit(func(f *flag.Flag) { standard = standard && (f.Name == "peer" || f.Name == "out" || f.Name == "only") })
	switch {
	case o.rounds < 0:
		return o, fmt.Errorf("-rounds %d is negative", o.rounds)
	case o.duration < shortest:
		return o, fmt.Errorf("-d %v is below %v: redis-benchmark times a run in whole milliseconds", o.duration, shortest)
	case standard:
		o.out = cmp.Or(o.out, publishedDir)
	case o.out != "" && (!whole || o.ref != ""):
		return o, errors.New("-out cannot be combined with -ref, and -only must list published tables by name")
	case sameFile(o.out, publishedDir):
		return o, fmt.Errorf("cannot publish to %s with flags other than -peer and -only: choose another -out directory", publishedDir)
	}
	return o, nil
}

// flushCycle returns a duration that scales with -d. In a standard run it is one second, which is both stint's
// default --interval and the period of Redis's appendfsync everysec.
func (o options) flushCycle() time.Duration { return o.duration * 5 / 2 }

func sameFile(a, b string) bool {
	x, errA := os.Stat(a)
	y, errB := os.Stat(b)
	return errA == nil && errB == nil && os.SameFile(x, y)
}

// runComparison benchmarks stint against Redis or Valkey, or against another commit.
func runComparison(ctx context.Context, args []string) error {
	o, err := parseOptions(args)
	if err != nil {
		return err
	}
	r := &benchRun{options: o, report: report{only: o.tables}}
	if r.out != "" { // detect a malformed page before the run, not after it
		if _, err := r.report.renderPage(); err != nil {
			return err
		}
	}
	// Avoid /tmp, which is often a tmpfs where fsync costs nothing.
	r.dir, err = os.MkdirTemp(cmp.Or(os.Getenv("TMPDIR"), "/var/tmp"), "stint-bench-")
	if err != nil {
		return err
	}
	defer func() { _, _ = os.RemoveAll(r.dir), os.RemoveAll(r.cloudDir) }()
	parts, err := r.buildAndPlan(ctx)
	if err != nil {
		return err
	}
	return r.measureAndPublish(ctx, parts)
}

// buildAndPlan finds and builds the servers, and plans the run.
func (r *benchRun) buildAndPlan(ctx context.Context) ([]tablePlan, error) {
	if r.needsInstructionCounts() {
		if err := findValgrind(); err != nil {
			return nil, err
		}
	}
	var old program
	var err error
	if r.ref != "" {
		old, err = buildStint(ctx, r.dir, r.ref)
	} else {
		r.peer, err = findPeer(r.server)
		if err == nil {
			err = r.peer.detectVersion(ctx, r)
		}
	}
	if err == nil && r.needsCloudProfile() {
		err = r.prepareCloud(ctx)
	}
	if err != nil {
		return nil, err
	}
	r.recordEnvironment()
	if r.out == publishedDir && !r.report.canUpdatePublishedPage() {
		log.Printf("%s was measured on another commit or machine, so these tables are printed but not published", pageName)
		r.out = ""
	}
	p, err := buildStint(ctx, r.dir, r.newer)
	if err != nil {
		return nil, err
	}
	p.flags, old.flags = strings.Fields(r.flags), strings.Fields(r.flags)
	if r.ref != "" {
		return r.planCommitComparison(old, p), nil
	}
	return r.planPeerComparison(p), nil
}

// needsInstructionCounts reports whether any selected row counts instructions, which requires valgrind.
func (r *benchRun) needsInstructionCounts() bool {
	if r.ref == "" {
		return false
	}
	trial := benchRun{options: r.options}
	p, old := program{name: cmp.Or(r.newer, "here")}, program{name: r.ref}
	return len(trial.planCheckComparison(p, old).steps)+len(trial.planInstructionCounts(p, old).steps) > 0
}

// needsCloudProfile reports whether any selected row uses simulated cloud latency, which requires strace.
func (r *benchRun) needsCloudProfile() bool {
	trial := benchRun{options: r.options, peer: r.peer}
	plans := trial.planPeerComparison(program{})
	if r.ref != "" {
		plans = trial.planCommitComparison(program{name: r.ref}, program{name: cmp.Or(r.newer, "here")})
	}
	return slices.ContainsFunc(plans, func(p tablePlan) bool { return len(p.steps) > 0 && (p.name == "cloud" || p.name == "denials") })
}

// measureAndPublish measures all tables and prints the report. It publishes after each table, so an interrupted run
// keeps its finished tables. A failed table does not end the run: it is published as "Not measured", and can be
// rerun with -only.
func (r *benchRun) measureAndPublish(ctx context.Context, parts []tablePlan) error {
	parts = slices.DeleteFunc(parts, func(p tablePlan) bool { return len(p.steps) == 0 })
	if len(parts) == 0 {
		return fmt.Errorf("-only %q matches no row; -h lists the tables", r.only)
	}
	defer func() { fmt.Print(r.report.renderText()) }() // also print the partial results of an interrupted run
	var failed, errPublish error
	for _, p := range parts {
		err := p.runRounds(ctx, cmp.Or(r.rounds, p.rounds))
		for _, s := range r.reusedServers {
			err = attachLogs(err, s.nodes...)
			s.kill()
		}
		clear(r.reusedServers)
		if ctx.Err() != nil {
			return ctx.Err()
		}
		if err != nil {
			log.Printf("%s: %v", p.name, err)
			failed = errors.Join(failed, fmt.Errorf("%s: %w", p.name, err))
		}
		p.finished = err == nil
		if r.out != "" {
			log.Printf("%s: write the page and charts to %s", p.name, r.out)
			errPublish = r.report.publish(r.out) // each call rewrites all tables so far, so only the last error matters
		}
	}
	return errors.Join(failed, errPublish)
}

// runRounds runs every step once per round. The order is reversed after each round, so that drift in the machine's
// speed favours no step.
func (p tablePlan) runRounds(ctx context.Context, rounds int) error {
	steps := slices.Clone(p.steps)
	for p.round = range rounds {
		log.Printf("%s: round %d of %d", p.name, p.round+1, rounds)
		for _, s := range steps {
			switch err := s.measure(ctx); {
			case ctx.Err() != nil:
				return ctx.Err()
			case err != nil && s.optional:
				p.noteFailure(s.name, err)
			case err != nil:
				return fmt.Errorf("%s: %w", s.name, err)
			}
		}
		slices.Reverse(steps)
	}
	return nil
}

// isRowSelected reports whether a row matches -only, and belongs on the page if the run writes one.
func (r *benchRun) isRowSelected(table, row string) bool {
	name := table + ": " + row
	omitted := r.out != "" && unpublishedRows.MatchString(name)
	return r.only.MatchString(name) && !omitted
}

// withServers starts fresh servers, runs f and kills them. With fresh servers, the spread across rounds includes
// the variance between processes, and no server's background work disturbs another measurement.
func (r *benchRun) withServers(ctx context.Context, s deployment, f func(*server) error) error {
	running, err := startServers(ctx, r.dataDir(s), s)
	if err != nil {
		return err
	}
	defer running.kill()
	return attachLogs(f(running), running.nodes...)
}

// reuseOrStartServers returns servers that stay up for all rounds of a table, and starts them on first use. It is
// for subjects whose warm-up is too slow to repeat.
func (r *benchRun) reuseOrStartServers(ctx context.Context, s subject, warmUp func(*server) error) (*server, error) {
	if on := r.reusedServers[s.name]; on != nil {
		return on, nil
	}
	on, err := startServers(ctx, r.dataDir(s.deployment), s.deployment)
	if err != nil {
		return nil, err
	}
	if r.reusedServers == nil {
		r.reusedServers = map[string]*server{}
	}
	r.reusedServers[s.name] = on
	return on, warmUp(on)
}
