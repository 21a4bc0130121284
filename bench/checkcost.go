package main

import "time"

const (
	checkCostTable    = "check-cost"
	instructionsTable = "instructions"
)

// callgrindRequestCount returns the number of requests to send under callgrind: 32,000 in a standard run.
func (o options) callgrindRequestCount() int64 { return int64(o.duration / (12500 * time.Nanosecond)) }

// planCheckTimings plans the timed rows of the check-cost table. Each measurement outlasts the receipts' TTL, so
// that it includes the cost of expiring receipts.
func (r *benchRun) planCheckTimings(shape loadShape, subjects []subject) tablePlan {
	return r.planRequestTable(checkCostTable, 5, manyKeys, 10*r.duration, pipelinedShapes(shape.depth), subjects)
}

// planCheckCost plans the table that compares the client packages' CHECK requests against THROTTLE, at the default
// durability.
func (r *benchRun) planCheckCost(p program) tablePlan {
	shape := pipelinedShapes(16)[0]
	var subjects []subject
	for _, q := range checks {
		subjects = append(subjects, subject{name: q.name, deployment: p.newDeployment("interval", 1), request: q.stint})
	}
	part := r.planCheckTimings(shape, subjects)
	part.hiddenRow = shape.rowName(throttleCheck.name)
	for _, row := range part.rows {
		part.ratios = append(part.ratios, ratio{at: cell{row, "CPU ÷ THROTTLE"}, of: cell{row, cpuColumn}, to: cell{part.hiddenRow, cpuColumn}})
	}
	return part
}

// planCheckComparison plans the table that compares the CPU time and instruction counts of checks between two
// builds, at the default durability.
func (r *benchRun) planCheckComparison(p, old program) tablePlan {
	shape := pipelinedShapes(16)[0]
	var subjects []subject
	for _, q := range checks {
		subjects = append(subjects, q.singleNodeSubject(p, "interval"), q.singleNodeSubject(old, "interval"))
	}
	part := r.planCheckTimings(shape, subjects)
	for _, q := range checks {
		part.addRatio(shape, q, p, old, cpuColumn, "CPU")
		r.addInstructionCounts(&part, shape, q, p, old, "interval", r.callgrindRequestCount())
	}
	return part
}

// planInstructionCounts plans instruction counts for quotas, and for the single-node rows of the "results",
// "commands" and "limiters" tables.
func (r *benchRun) planInstructionCounts(p, old program) tablePlan {
	part := tablePlan{table: r.report.getOrAddTable(instructionsTable), rounds: 1}
	n := r.callgrindRequestCount()
	for _, shape := range pipelinedShapes(1, 16, 64) {
		r.addInstructionCounts(&part, shape, requestPair{name: "THROTTLE", stint: throttle.forBuiltInGenerator("")}, p, old, "none", n)
	}
	for _, q := range commands {
		r.addInstructionCounts(&part, pipelinedShapes(16)[0], q, p, old, "none", n)
	}
	for _, q := range libraries {
		r.addInstructionCounts(&part, pipelinedShapes(16)[0], q, p, old, "none", n/4) // fewer requests, because scripts execute far more instructions
	}
	for _, q := range quotas {
		r.addInstructionCounts(&part, pipelinedShapes(16)[0], q, p, old, "interval", n)
	}
	for i, q := range keptGrants {
		r.addVariantInstructionCount(&part, pipelinedShapes(16)[0], q, plainGrants[i], p, "interval")
	}
	for _, shape := range pipelinedShapes(1, 16) {
		exact := throttleWithRate("100/m")
		r.addInstructionCounts(&part, shape, exact, p, old, "none", n)
		for _, rate := range computedRates {
			r.addVariantInstructionCount(&part, shape, throttleWithRate(rate), exact, p, "none")
		}
	}
	return part
}

// addVariantInstructionCount plans the instruction count of variant, and its ratio to the count of plain. Only
// build p is measured, because older commits may reject variant.
func (r *benchRun) addVariantInstructionCount(to *tablePlan, shape loadShape, variant, plain requestPair, p program, durability string) {
	p.optional = r.newer != ""
	row := shape.rowName(variant.rowName(p))
	if r.isRowSelected(to.name, row) {
		to.steps = append(to.steps, r.newInstructionCountStep(to.table, variant.singleNodeSubject(p, durability), shape, r.callgrindRequestCount()))
	}
	base := cell{shape.rowName(plain.rowName(p)), instructionsColumn}
	to.ratios = append(to.ratios, ratio{at: cell{row, "÷ plain"}, of: cell{row, instructionsColumn}, to: base})
}

// addInstructionCounts plans the instruction counts of n requests on builds p and old, and their ratio.
func (r *benchRun) addInstructionCounts(to *tablePlan, shape loadShape, q requestPair, p, old program, durability string, n int64) {
	for _, s := range []subject{q.singleNodeSubject(p, durability), q.singleNodeSubject(old, durability)} {
		if r.isRowSelected(to.name, shape.rowName(s.name)) {
			to.steps = append(to.steps, r.newInstructionCountStep(to.table, s, shape, n))
		}
	}
	to.addRatio(shape, q, p, old, instructionsColumn, instructionsColumn)
}

// singleNodeSubject returns a subject that sends q.stint to a single node of build p.
func (q requestPair) singleNodeSubject(p program, durability string) subject {
	return subject{name: q.rowName(p), deployment: p.newDeployment(durability, 1), request: q.stint}
}

func (q requestPair) rowName(p program) string { return q.name + ", " + p.name }

// addRatio adds the ratio p ÷ old for the given column. The ratio is shown in the old build's row.
func (t *table) addRatio(shape loadShape, q requestPair, p, old program, column, label string) {
	row, oldRow := shape.rowName(q.rowName(p)), shape.rowName(q.rowName(old))
	t.ratios = append(t.ratios, ratio{at: cell{oldRow, label + ", " + p.name + " ÷ " + old.name}, of: cell{row, column}, to: cell{oldRow, column}})
}
