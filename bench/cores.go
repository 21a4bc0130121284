package main

const loopsTable = "loops"

// planEventLoops plans the table that compares two event loops with one, under loads that cost the server far more
// than the load generator. On two cores the speedup stays well below 2, because the generator and the flusher also
// need CPU.
func (r *benchRun) planEventLoops(p program) tablePlan {
	all := tablePlan{table: r.report.getOrAddTable(loopsTable), rounds: 5}
	for _, load := range []struct {
		requestPair
		depth int
	}{
		{checks[0], 32},
		{requestPair{name: "THROTTLE", stint: request{command: throttle.command, decisions: 1}}, 128},
	} {
		one := subject{name: load.name + ", one loop", deployment: p.newDeployment("interval", 1, "--event-loops", "1"), request: load.stint}
		two := subject{name: load.name + ", two loops", deployment: p.newDeployment("interval", 1, "--event-loops", "2"), request: load.stint}
		// Run for longer than the receipts' TTL, to include the cost of expiring receipts.
		measured := r.planRequestTable(loopsTable, all.rounds, manyKeys, 10*r.duration, pipelinedShapes(load.depth), []subject{one, two})
		all.steps = append(all.steps, measured.steps...)
		row, base := rowName(two.name, load.depth), rowName(one.name, load.depth)
		all.ratios = append(all.ratios, ratio{at: cell{row, "requests/s, two ÷ one"}, of: cell{row, rateColumn}, to: cell{base, rateColumn}})
	}
	return all
}
