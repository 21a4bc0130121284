package main

import (
	"context"
	"slices"
)

const (
	manyKeys = 100_000
	fewKeys  = 10_000 // for tables where creating manyKeys would take longer than the measurement
)

// Subjects that the charts and other tables refer to.
const (
	stintThrottle = "stint THROTTLE"
	stintDefault  = "stint default"
	stintStrict   = "stint strict"
	stintCluster  = "stint three nodes"
	floorName     = "floor"
)

// subject is a benchmark case: a deployment and the request to send to it.
type subject struct {
	name string
	deployment
	request
	versus string // name of the subject to compare with; its CPU time is the ratio's numerator
}

// tablePlan is a result table and the steps that fill it. Every step runs once per round.
type tablePlan struct {
	*table
	rounds int
	steps  []step
}

type step struct {
	name     string
	optional bool // if set, an error is noted in the table and the run continues
	measure  func(context.Context) error
}

// planPeerComparison plans the published tables, and the extra tables that must be requested with -only.
func (r *benchRun) planPeerComparison(p program) []tablePlan {
	r.ratioLabel = "stint ÷ " + r.peer.name
	return append(r.planPublished(p), r.planExtras(p)...)
}

// planPublished plans the tables of publishedNames. Tables that install packages come last, since their time varies
// most.
func (r *benchRun) planPublished(p program) []tablePlan {
	return []tablePlan{
		r.planDurability(p),
		r.planScale(p),
		r.planCluster(p),
		r.planClusterCost(p),
		r.planWorstCaseTable("failover", 7, measureFailover, subject{name: stintCluster, deployment: p.newDeployment("strict", 3)}),
		r.planMemory(p),
		r.planCheckCost(p),
		r.planExternalTable("gateways", ".ci/gateways", "--measure"),
		r.planClients("middleware", "middleware", 9),
	}
}

// planExtras plans the tables of extraNames.
func (r *benchRun) planExtras(p program) []tablePlan {
	stint := p.newDeployment("none", 1)
	redis := r.peer.newDeployment("", 1)
	shards := shardRun{r, p, max(r.keyCounts[0], 200_000)} // with fewer keys, a rebalance ends too quickly to measure
	pairs := func(list []requestPair) (subjects []subject) {
		for _, q := range list {
			subjects = append(subjects, subject{name: q.name + ", stint", deployment: stint, request: q.stint})
			if q.redis.command != "" {
				subjects = append(subjects, subject{name: q.name + ", " + r.peer.name, deployment: redis, request: q.redis, versus: q.name + ", stint"})
			}
		}
		return subjects
	}
	return []tablePlan{
		r.planResults(p),
		r.planTLS(p),
		r.planCloud(p),
		r.planCeiling(p),
		r.planTwoLimits(p.twoLimitsSubject("stint"), subject{name: r.peer.name, deployment: r.peer.newDeployment("everysec", 1), request: luaTwoLimits}),
		r.planPatterns(usualPatterns, p),
		r.planRequestTable("commands", 3, fewKeys, r.duration, pipelinedShapes(16), pairs(commands)),
		r.planRequestTable("limiters", 3, fewKeys, r.duration, pipelinedShapes(1, 16), pairs(libraries)),
		r.planSortedSets(15, subject{name: "stint", deployment: stint}, subject{name: r.peer.name, deployment: redis}),
		r.planEventLoops(p),
		floodRun{r, p}.plan(),
		r.planPolls(p),
		r.planDenials(p),
		r.planSnapshot(p),
		shards.planShardLoads(),
		shards.planLimitAll(),
		shards.planRebalance(),
		r.planHistory(p),
		r.planGoBenchmark("receipt-memory", 1, "./engine", "Receipts", map[string]string{"bytes/receipt": "bytes a receipt", "log-bytes/op": "Raft log bytes a request"}),
		r.planGoBenchmark("export", 1, "./cmd/stint/e2e/cluster", "UsageExport", map[string]string{"ns/op": "seconds", "peak-MiB": "peak resident set, MiB"}),
		r.planGoBenchmark("embedded", 5, "./server/embedded", "Decision", map[string]string{"ns/op": callColumn, "allocs/op": "allocations"}),
		r.planGoBenchmark("loan", 5, "./server/embedded", "Loan", map[string]string{"ns/Allow": "x/time/rate, ns", "ns/Limit": "from a loan, ns", "ratio": "ratio"}),
		r.planGoBenchmark("hot-key", 3, "./cmd/stint/e2e/cluster", "HotKey", map[string]string{"decisions/s": "decisions/s", "%local": "decided locally, %"}),
		r.planExternalTable("borrowers", "go", "test", "-vet=off", "-tags", "slow", "-count", "1", "-v", "-run", "Figures", "./client/borrow/internal/served"),
		r.planClients("clients", "decisions", 7),
	}
}

// planResults plans the table that compares THROTTLE with the peer's counter and limiters, without persistence.
func (r *benchRun) planResults(p program) tablePlan {
	redis := r.peer.newDeployment("", 1)
	subjects := []subject{
		{name: stintThrottle, deployment: p.newDeployment("none", 1), request: throttle},
		{name: r.peer.name + " INCR", deployment: redis, request: incr, versus: stintThrottle},
	}
	subjects = append(subjects, r.peerLimiterSubjects("", redis, stintThrottle)...)
	subjects = append(subjects, subject{name: floorName, deployment: noOpBaseline, request: throttle})
	return r.planRequestTable("results", 15, manyKeys, r.duration, pipelinedShapes(1, 16), subjects)
}

// peerLimiterSubjects returns a subject for each way to enforce a limit in Redis or Valkey: INCREX if supported,
// and a Lua token bucket.
func (r *benchRun) peerLimiterSubjects(label string, s deployment, versus string) (list []subject) {
	if r.peer.increx {
		list = append(list, subject{name: r.peer.name + label + " INCREX", deployment: s, request: increx, versus: versus})
	}
	return append(list, subject{name: r.peer.name + label + " Lua bucket", deployment: s, request: luaBucket, versus: versus})
}

// awaitReplica ends each pipeline to a primary. WAIT without a timeout replies only once a replica has the writes.
const awaitReplica = "WAIT 1 0"

// replicatedLimiterSubjects is like peerLimiterSubjects, for a primary with two replicas.
func (r *benchRun) replicatedLimiterSubjects() []subject {
	list := r.peerLimiterSubjects("", r.peer.newDeployment("always", 3), stintThrottle)
	for i, s := range list {
		list[i].request = s.forBuiltInGenerator(awaitReplica)
	}
	return list
}

// planDurability plans the table that compares each persistent mode of a single node with the closest appendfsync
// policy of Redis or Valkey. It also compares the default with INCR without persistence, as a first try of both does.
func (r *benchRun) planDurability(p program) tablePlan {
	everysec := r.peer.newDeployment("everysec", 1)
	subjects := slices.Concat(
		[]subject{
			{name: stintDefault, deployment: p.newDeployment("interval", 1), request: throttle},
			{name: r.peer.name + " no persistence, INCR", deployment: r.peer.newDeployment("", 1), request: incr, versus: stintDefault},
			{name: r.peer.name + " everysec, INCR", deployment: everysec, request: incr, versus: stintDefault},
		},
		r.peerLimiterSubjects(" everysec,", everysec, stintDefault),
		[]subject{{name: stintStrict, deployment: p.newDeployment("strict", 1), request: throttle}},
		r.peerLimiterSubjects(" always,", r.peer.newDeployment("always", 1), stintStrict))
	// Triple the duration, so that each measurement includes the once-a-second flush to disk.
	return r.planRequestTable("durability", 5, manyKeys, 3*r.duration, pipelinedShapes(1, 16), subjects)
}

// planCluster plans the table that compares three stint nodes with a Redis or Valkey primary that has two replicas.
func (r *benchRun) planCluster(p program) tablePlan {
	nodes := p.newDeployment("strict", 3)
	subjects := []subject{
		{name: "stint CHECK", deployment: nodes, request: clientLibraryCheck.stint},
		{name: stintThrottle, deployment: nodes, request: throttleCheck.stint},
	}
	shapes := append([]loadShape{{conns: 1, depth: 1}}, pipelinedShapes(1, 16)...)
	return r.planRequestTable("cluster", 5, fewKeys, 3*r.duration, shapes, append(subjects, r.replicatedLimiterSubjects()...))
}

// measurement measures a subject for one round, and adds the results to a table.
type measurement func(context.Context, *benchRun, *table, subject) error

// planWorstCaseTable is like planStepPerSubject, but each cell shows the median and the maximum of the rounds.
func (r *benchRun) planWorstCaseTable(name string, rounds int, measure measurement, subjects ...subject) tablePlan {
	p := r.planStepPerSubject(name, rounds, measure, subjects...)
	p.format = series.formatMedianAndMax
	return p
}

// planStepPerSubject plans a table that calls measure for each selected subject.
func (r *benchRun) planStepPerSubject(name string, rounds int, measure measurement, subjects ...subject) tablePlan {
	p := tablePlan{table: r.report.getOrAddTable(name), rounds: rounds}
	for _, s := range subjects {
		if r.isRowSelected(p.name, s.name) {
			p.steps = append(p.steps, step{s.name, s.optional, func(ctx context.Context) error { return measure(ctx, r, p.table, s) }})
		}
	}
	return p
}

// planCommitComparison plans a comparison of two commits, which needs no Redis.
func (r *benchRun) planCommitComparison(old, p program) []tablePlan {
	old.optional = true
	if old.name == p.name { // comparing a commit with itself shows the measurement noise
		old.name += " again"
	}
	r.ratioLabel = p.name + " ÷ " + old.name
	both := func(durability string, nodes int, list ...requestPair) (subjects []subject) {
		for _, q := range list {
			name := q.name + ", " + p.name
			subjects = append(subjects,
				subject{name: name, deployment: p.newDeployment(durability, nodes), request: q.stint},
				subject{name: q.name + ", " + old.name, deployment: old.newDeployment(durability, nodes), request: q.stint, versus: name})
		}
		return subjects
	}
	with := func(change func(deployment) deployment, subjects []subject) []subject {
		for i, s := range subjects {
			subjects[i].deployment = change(s.deployment)
		}
		return subjects
	}
	engine := tablePlan{table: r.report.getOrAddTable("engine"), rounds: 5}
	for _, each := range []program{p, old} {
		if r.isRowSelected(engine.name, each.name) {
			engine.steps = append(engine.steps, step{each.name, each.optional, func(ctx context.Context) error {
				defer engine.addRatioColumn(r.ratioLabel, p.name, old.name)
				return measureEngine(ctx, r, engine.table, each)
			}})
		}
	}
	allowed := throttle.forBuiltInGenerator("")
	return []tablePlan{
		r.planRequestTable("results", 36, manyKeys, r.duration, pipelinedShapes(1, 16, 64), both("none", 1, requestPair{name: "THROTTLE", stint: allowed})),
		r.planRequestTable(tlsTable, 9, manyKeys, 3*r.duration, pipelinedShapes(1, 16), with(deployment.withTLS, both("none", 1, requestPair{name: "THROTTLE", stint: allowed}))),
		r.planCloudLoads(with(deployment.withCloudLatency, both("strict", 3, requestPair{name: "three nodes", stint: allowed}))),
		r.planCeiling(p, old),
		r.planTwoLimits(p.twoLimitsSubject(p.name), old.twoLimitsSubject(old.name)),
		r.planRequestTable("durability", 5, manyKeys, 3*r.duration, pipelinedShapes(1, 16), both("strict", 3,
			requestPair{name: "three nodes", stint: allowed},
			requestPair{name: "three nodes denied", stint: deniedThrottle},
			requestPair{name: "three nodes CHECK", stint: clientLibraryCheck.stint})),
		r.planWorstCaseTable("failover", 7, measureFailover, both("strict", 3, requestPair{name: "three nodes"})...),
		r.planRequestTable("commands", 10, fewKeys, r.duration, pipelinedShapes(16), both("none", 1, commands...)),
		r.planRequestTable("limiters", 5, fewKeys, r.duration, pipelinedShapes(16), both("none", 1, libraries...)),
		r.planCheckComparison(p, old),
		r.planInstructionCounts(p, old),
		r.planSortedSets(15, subject{name: p.name, deployment: p.newDeployment("none", 1)}, subject{name: old.name, deployment: old.newDeployment("none", 1)}),
		r.planStepPerSubject("memory", 2, measureMemory, both("interval", 1, requestPair{name: "THROTTLE", stint: throttle})...),
		r.planPatterns(slices.Concat(usualPatterns, extremePatterns()), old, p),
		r.planStartup(p, old),
		engine,
	}
}
