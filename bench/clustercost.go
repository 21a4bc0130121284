package main

const clusterCostTable = "cluster-cost"

// clusterChecks are the cheapest check, and the one that the packages send.
var clusterChecks = []pair{throttleCheck, packagesCheck}

// clusterCost compares the CPU time and the throughput of three nodes in two programs.
func (r *run) clusterCost(p, old program) part {
	var subjects []subject
	for _, q := range clusterChecks {
		for _, each := range []program{p, old} {
			subjects = append(subjects, subject{name: q.rowOf(each), side: each.side("strict", 3), request: q.stint})
		}
	}
	shapes := pipelines(1, 16)
	part := r.requests(clusterCostTable, 7, fewKeys, 4*r.duration, shapes, subjects)
	for _, shape := range shapes {
		for _, q := range clusterChecks {
			part.addRatio(shape, q, p, old, cpuColumn, "CPU")
			part.addRatio(shape, q, p, old, rateColumn, rateColumn)
		}
	}
	return part
}

// wantsClusterCost tells whether a row of that table is to be measured.
func (r *run) wantsClusterCost() bool {
	trial := run{options: r.options}
	return len(trial.clusterCost(program{name: "stint"}, program{name: baselineName}).steps) > 0
}
