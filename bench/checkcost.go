package main

import "time"

const (
	checkCostTable    = "check-cost"
	instructionsTable = "instructions"
)

// countedRequests is the size of a load under callgrind: 32,000 requests in a standard run.
func (o options) countedRequests() int64 { return int64(o.duration / (12500 * time.Nanosecond)) }

// timeChecks plans the timed rows of the table of check costs. A measurement is longer than a receipt lives, so that it
// includes removing some.
func (r *run) timeChecks(shape shape, subjects []subject) part {
	return r.requests(checkCostTable, 5, manyKeys, 10*r.duration, pipelines(shape.depth), subjects)
}

// checkCost compares the checks that the packages send with THROTTLE, with the default durability.
func (r *run) checkCost(p program) part {
	shape := pipelines(16)[0]
	var subjects []subject
	for _, q := range checks {
		subjects = append(subjects, subject{name: q.name, side: p.side("interval", 1), request: q.stint})
	}
	part := r.timeChecks(shape, subjects)
	part.hiddenRow = shape.row(throttleCheck.name)
	for _, row := range part.rows {
		part.ratios = append(part.ratios, ratio{at: cell{row, "CPU ÷ THROTTLE"}, of: cell{row, cpuColumn}, to: cell{part.hiddenRow, cpuColumn}})
	}
	return part
}

// compareChecks compares the CPU time and the instructions of checks in two programs, with the default durability.
func (r *run) compareChecks(p, old program) part {
	shape := pipelines(16)[0]
	var subjects []subject
	for _, q := range checks {
		subjects = append(subjects, q.on(p, "interval"), q.on(old, "interval"))
	}
	part := r.timeChecks(shape, subjects)
	for _, q := range checks {
		part.addRatio(shape, q, p, old, cpuColumn, "CPU")
		r.addCounts(&part, shape, q, p, old, "interval", r.countedRequests())
	}
	return part
}

// instructions counts for the single-node rows of the tables results, commands and limiters, and for quotas.
func (r *run) instructions(p, old program) part {
	part := part{table: r.report.table(instructionsTable), rounds: 1}
	n := r.countedRequests()
	for _, shape := range pipelines(1, 16, 64) {
		r.addCounts(&part, shape, pair{name: "THROTTLE", stint: throttle.builtIn("")}, p, old, "none", n)
	}
	for _, q := range commands {
		r.addCounts(&part, pipelines(16)[0], q, p, old, "none", n)
	}
	for _, q := range libraries {
		r.addCounts(&part, pipelines(16)[0], q, p, old, "none", n/4) // scripts take many times the instructions
	}
	for _, q := range quotas {
		r.addCounts(&part, pipelines(16)[0], q, p, old, "interval", n)
	}
	for i, q := range keptGrants {
		r.addVariantCount(&part, pipelines(16)[0], q, plainGrants[i], p, "interval")
	}
	for _, shape := range pipelines(1, 16) {
		exact := throttleAt("100/m")
		r.addCounts(&part, shape, exact, p, old, "none", n)
		for _, rate := range computedRates {
			r.addVariantCount(&part, shape, throttleAt(rate), exact, p, "none")
		}
	}
	return part
}

// addVariantCount adds the count of a request that older commits may reject, and its ratio to the plain request.
func (r *run) addVariantCount(to *part, shape shape, variant, plain pair, p program, durability string) {
	p.optional = r.newer != ""
	row := shape.row(variant.rowOf(p))
	if r.wants(to.name, row) {
		to.steps = append(to.steps, r.countStep(to.table, variant.on(p, durability), shape, r.countedRequests()))
	}
	base := cell{shape.row(plain.rowOf(p)), instructionsColumn}
	to.ratios = append(to.ratios, ratio{at: cell{row, "÷ plain"}, of: cell{row, instructionsColumn}, to: base})
}

// addCounts adds to a part the instruction counts of n requests in both programs, and their ratio.
func (r *run) addCounts(to *part, shape shape, q pair, p, old program, durability string, n int64) {
	for _, s := range []subject{q.on(p, durability), q.on(old, durability)} {
		if r.wants(to.name, shape.row(s.name)) {
			to.steps = append(to.steps, r.countStep(to.table, s, shape, n))
		}
	}
	to.addRatio(shape, q, p, old, instructionsColumn, instructionsColumn)
}

// on returns stint's request of the pair, sent to a single node of a program.
func (q pair) on(p program, durability string) subject {
	return subject{name: q.rowOf(p), side: p.side(durability, 1), request: q.stint}
}

func (q pair) rowOf(p program) string { return q.name + ", " + p.name }

// addRatio adds to the old program's row the ratio of the two programs in a column.
func (t *table) addRatio(shape shape, q pair, p, old program, column, label string) {
	row, oldRow := shape.row(q.rowOf(p)), shape.row(q.rowOf(old))
	t.ratios = append(t.ratios, ratio{at: cell{oldRow, label + ", " + p.name + " ÷ " + old.name}, of: cell{row, column}, to: cell{oldRow, column}})
}
