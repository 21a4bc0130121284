package main

import (
	"context"
	"slices"
	"time"
)

const (
	manyKeys = 100_000
	fewKeys  = 10_000 // where creating more would take longer than measuring
)

// Subjects that the charts and other tables refer to.
const (
	stintThrottle  = "stint THROTTLE"
	stintDefault   = "stint default"
	stintNoJournal = "stint --journal off"
	stintStrict    = "stint strict"
	stintCluster   = "stint three nodes"
	floorName      = "floor"
)

// subject is a server under one kind of request.
type subject struct {
	name string
	side
	request
	versus string // the subject whose CPU time is divided by this one's
}

// part is a table and the steps of each of its rounds.
type part struct {
	*table
	rounds int
	steps  []step
}

type step struct {
	name     string
	optional bool // an error is noted, and the run goes on
	measure  func(context.Context) error
}

// againstPeer plans the published comparison, and the tables that only -only asks for.
func (r *run) againstPeer(p program) []part {
	r.ratio = "stint ÷ " + r.peer.name
	stint, redis := p.side("none", 1), r.peer.side("", 1)
	headline := []subject{
		{name: stintThrottle, side: stint, request: throttle},
		{name: r.peer.name + " INCR", side: redis, request: incr, versus: stintThrottle},
	}
	headline = append(headline, r.peerLimiters("", redis, stintThrottle)...)
	headline = append(headline, subject{name: floorName, side: floor, request: throttle})
	shapes := pipelines(1, 16, 64)
	results := r.requests("results", 20, manyKeys, r.duration, shapes, headline)
	for _, shape := range shapes {
		row := shape.row(floorName)
		results.ratios = append(results.ratios, ratio{at: cell{row, "CPU, floor ÷ INCR"}, of: cell{row, cpuColumn}, to: cell{shape.row(headline[1].name), cpuColumn}})
	}
	cloud, shards := r.cloud(p), shardRun{r, p, max(r.fills[0], 200_000)} // fewer keys move too fast to be watched
	current := p
	current.name = "stint"
	pairs := func(list []pair) (subjects []subject) {
		for _, q := range list {
			subjects = append(subjects, subject{name: q.name + ", stint", side: stint, request: q.stint})
			if q.redis.command != "" {
				subjects = append(subjects, subject{name: q.name + ", " + r.peer.name, side: redis, request: q.redis, versus: q.name + ", stint"})
			}
		}
		return subjects
	}
	return []part{
		results,
		r.durability(p),
		r.journal(p),
		r.faults("crash", 5, measureCrash,
			subject{name: stintDefault, side: p.side("interval", 1), request: throttle},
			subject{name: stintNoJournal, side: p.side("interval", 1, "--journal", "off"), request: throttle},
			subject{name: r.peer.name + " everysec, Lua bucket", side: r.peer.side("everysec", 1), request: luaBucket}),
		r.neighbours(p),
		r.loops(p),
		r.threads(),
		r.cluster(p),
		r.clusterCost(current, r.baseline),
		r.ceiling(p),
		r.delays(cloud),
		cloud,
		r.denials(p),
		r.stale(p),
		r.faults("failover", 7, measureFailover, subject{name: stintCluster, side: p.side("strict", 3)}),
		r.requests("commands", 3, fewKeys, r.duration, pipelines(16), pairs(commands)),
		r.requests("limiters", 3, fewKeys, r.duration, pipelines(1, 16), pairs(libraries)),
		r.users(p),
		r.zset(15, subject{name: "stint", side: stint}, subject{name: r.peer.name, side: redis}),
		r.memory(p),
		r.check(p),
		floodRun{r, p}.plan(),
		shards.loads(),
		shards.limitAll(),
		shards.move(),
		shards.idle(),
		shards.apply(),
		r.receipts(p),
		r.checkCost(current, r.baseline),
		r.history(p, r.baseline),
		r.snapshot(p, r.baseline),
		r.imports(p),
		r.goBenchmark("receipt-memory", 1, "./engine", "Receipts", map[string]string{"bytes/receipt": "bytes a receipt", "log-bytes/op": "Raft log bytes a request"}),
		r.goBenchmark("export", 1, "./cmd/stint/e2e/cluster", "UsageExport", map[string]string{"ns/op": "seconds", "peak-MiB": "peak resident set, MiB"}),
		r.goBenchmark("embedded", 5, "./server/embedded", "Decision", map[string]string{"ns/op": "ns a call", "allocs/op": "allocations"}),
		r.goBenchmark("loan", 5, "./server/embedded", "Loan", map[string]string{"ns/Allow": "x/time/rate, ns", "ns/Limit": "from a loan, ns", "ratio": "ratio"}),
		r.goBenchmark("hot-key", 3, "./cmd/stint/e2e/cluster", "HotKey", map[string]string{"decisions/s": "decisions/s", "%local": "decided locally, %"}),
		r.printed("borrowers", "go", "test", "-vet=off", "-tags", "slow", "-count", "1", "-v", "-run", "Figures", "./client/borrow"),
		r.printed("gateways", ".ci/gateways", "--measure"),
		r.planClients("clients", "decisions", 7),
		r.planClients(middlewareTable, "middleware", 15),
	}
}

// peerLimiters are the peer's ways to enforce a limit.
func (r *run) peerLimiters(label string, s side, versus string) (list []subject) {
	if r.peer.increx {
		list = append(list, subject{name: r.peer.name + label + " INCREX", side: s, request: increx, versus: versus})
	}
	return append(list, subject{name: r.peer.name + label + " Lua bucket", side: s, request: luaBucket, versus: versus})
}

// durability pairs each persistent mode of stint with the peer's closest one.
func (r *run) durability(p program) part {
	subjects := slices.Concat(
		[]subject{
			{name: stintDefault, side: p.side("interval", 1), request: throttle},
			{name: r.peer.name + " everysec, INCR", side: r.peer.side("everysec", 1), request: incr, versus: stintDefault},
		},
		r.peerLimiters(" everysec,", r.peer.side("everysec", 1), stintDefault),
		[]subject{{name: stintStrict, side: p.side("strict", 1), request: throttle}},
		r.peerLimiters(" always,", r.peer.side("always", 1), stintStrict),
		[]subject{{name: stintCluster, side: p.side("strict", 3), request: throttle}})
	depths := []int{1, 16}
	// Longer runs, so that each includes the work that is done once a second.
	part := r.requests("durability", 5, manyKeys, 3*r.duration, pipelines(depths...), subjects)
	for _, depth := range depths {
		for _, s := range subjects {
			if s.versus != "" {
				row := rowName(s.name, depth)
				part.ratios = append(part.ratios,
					ratio{at: cell{row, rateColumn + ", " + r.ratio}, of: cell{rowName(s.versus, depth), rateColumn}, to: cell{row, rateColumn}})
			}
		}
	}
	slowdown := r.report.table("slowdown")
	slowdown.values = part.values
	for _, depth := range depths {
		for _, name := range []string{stintStrict, stintCluster} {
			row, base := rowName(name, depth), rowName(stintDefault, depth)
			slowdown.rows = append(slowdown.rows, row)
			slowdown.ratios = append(slowdown.ratios,
				ratio{at: cell{row, "times slower than the default node"}, of: cell{base, rateColumn}, to: cell{row, rateColumn}},
				ratio{at: cell{row, "times its CPU"}, of: cell{row, cpuColumn}, to: cell{base, cpuColumn}})
		}
	}
	return part
}

// journal measures what the journal costs. The table of durability has the default node's own figures.
func (r *run) journal(p program) part {
	q := throttle.builtIn("") // which runs for an exact time
	return r.cost("journal", 26, manyKeys, r.flushCycle(),
		subject{name: stintDefault, side: p.side("interval", 1), request: q},
		subject{name: stintNoJournal, side: p.side("interval", 1, "--journal", "off"), request: q})
}

// cost is a part that shows only how much a feature changes. That is less than the noise of one round, so it needs many.
func (r *run) cost(name string, rounds int, keys int64, duration time.Duration, with, without subject) part {
	shapes := pipelines(1, 16)
	part := r.requests(name, rounds, keys, duration, shapes, []subject{with, without})
	part.onlyRatios, part.format = true, series.change
	for _, shape := range shapes {
		on, off := shape.row(with.name), shape.row(without.name)
		part.ratios = append(part.ratios,
			ratio{at: cell{on, "CPU per request"}, of: cell{on, cpuColumn}, to: cell{off, cpuColumn}},
			ratio{at: cell{on, "throughput"}, of: cell{on, rateColumn}, to: cell{off, rateColumn}})
	}
	return part
}

// cluster compares three nodes, on each log store, with a primary that has two replicas.
// The table "cloud" has 50 connections without pipelines.
func (r *run) cluster(p program) part {
	const wal = "stint wal"
	subjects := []subject{
		{name: "stint bolt", side: p.side("strict", 3, "--raft-log", "bolt"), request: throttle.builtIn("")},
		{name: wal, side: p.side("strict", 3, "--raft-log", "wal"), request: throttle.builtIn("")},
	}
	// Backwards, so that the main pair, wal and Lua, runs back to back.
	for _, s := range slices.Backward(r.peerLimiters("", r.peer.side("always", 3), "")) {
		s.request = s.builtIn("WAIT 1 0") // without a time-out, a reply means that a replica has the writes
		subjects = append(subjects, s)
	}
	shapes := append(pipelines(16), shape{conns: 1, depth: 1})
	part := r.requests("cluster", 7, fewKeys, r.duration*5/4, shapes, subjects)
	for _, shape := range shapes {
		for _, s := range subjects {
			if row, base := shape.row(s.name), shape.row(wal); row != base {
				part.ratios = append(part.ratios,
					ratio{at: cell{row, "requests/s, wal ÷ row"}, of: cell{base, rateColumn}, to: cell{row, rateColumn}},
					ratio{at: cell{row, "p50, wal ÷ row"}, of: cell{base, p50Column}, to: cell{row, p50Column}})
			}
		}
	}
	return part
}

// measurement adds one round of a subject to a table.
type measurement func(context.Context, *run, *table, subject) error

// faults is a part in which the worst round matters.
func (r *run) faults(name string, rounds int, measure measurement, subjects ...subject) part {
	p := r.each(name, rounds, measure, subjects...)
	p.format = series.worst
	return p
}

// each is a part with a step for each subject.
func (r *run) each(name string, rounds int, measure measurement, subjects ...subject) part {
	p := part{table: r.report.table(name), rounds: rounds}
	for _, s := range subjects {
		if r.wants(p.name, s.name) {
			p.steps = append(p.steps, step{s.name, s.optional, func(ctx context.Context) error { return measure(ctx, r, p.table, s) }})
		}
	}
	return p
}

// againstCommit plans a comparison of two commits, which needs no Redis.
func (r *run) againstCommit(old, p program) []part {
	old.optional = true
	if old.name == p.name { // to see the noise
		old.name += " again"
	}
	r.ratio = p.name + " ÷ " + old.name
	both := func(durability string, nodes int, list ...pair) (subjects []subject) {
		for _, q := range list {
			name := q.name + ", " + p.name
			subjects = append(subjects,
				subject{name: name, side: p.side(durability, nodes), request: q.stint},
				subject{name: q.name + ", " + old.name, side: old.side(durability, nodes), request: q.stint, versus: name})
		}
		return subjects
	}
	engine := part{table: r.report.table("engine"), rounds: 5}
	for _, each := range []program{p, old} {
		if r.wants(engine.name, each.name) {
			engine.steps = append(engine.steps, step{each.name, each.optional, func(ctx context.Context) error {
				defer engine.divide(r.ratio, p.name, old.name)
				return measureEngine(ctx, r, engine.table, each)
			}})
		}
	}
	allowed := throttle.builtIn("")
	return []part{
		r.requests("results", 36, manyKeys, r.duration, pipelines(1, 16, 64), both("none", 1, pair{name: "THROTTLE", stint: allowed})),
		r.requests("durability", 5, manyKeys, 3*r.duration, pipelines(1, 16), both("strict", 3, pair{name: "three nodes", stint: allowed}, pair{name: "three nodes denied", stint: refusal})),
		r.faults("failover", 7, measureFailover, both("strict", 3, pair{name: "three nodes"})...),
		r.requests("commands", 10, fewKeys, r.duration, pipelines(16), both("none", 1, commands...)),
		r.requests("limiters", 5, fewKeys, r.duration, pipelines(16), both("none", 1, libraries...)),
		r.checkCost(p, old),
		r.instructions(p, old),
		r.zset(15, subject{name: p.name, side: p.side("none", 1)}, subject{name: old.name, side: old.side("none", 1)}),
		r.each("memory", 2, measureMemory, both("interval", 1, pair{name: "THROTTLE", stint: throttle})...),
		r.startPart(p, old),
		engine,
	}
}
