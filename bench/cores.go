package main

const loopsTable = "loops"

// planEventLoops compares two event loops with one, under loads that cost the server far more than the generator.
// On two cores the ratio stays well below 2, because the generator and the flusher need them too.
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
		// Longer than a receipt lives, so that the time includes removing some.
		measured := r.planRequestTable(loopsTable, all.rounds, manyKeys, 10*r.duration, pipelinedShapes(load.depth), []subject{one, two})
		all.steps = append(all.steps, measured.steps...)
		row, base := rowName(two.name, load.depth), rowName(one.name, load.depth)
		all.ratios = append(all.ratios, ratio{at: cell{row, "requests/s, two ÷ one"}, of: cell{row, rateColumn}, to: cell{base, rateColumn}})
	}
	return all
}
