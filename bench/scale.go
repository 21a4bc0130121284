package main

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"time"

	"github.com/stint-dev/stint/bench/internal/load"
)

const (
	scaleTable  = "scale"
	scaleRate   = 10_000 // requests per second
	scaleCycles = 20     // flush cycles in a row that has no natural end

	longestColumn = "longest, ms"
)

// scaleSubject is one of the two servers of the scale table.
type scaleSubject struct {
	name string
	deployment
	create expiringCommand
	events []scaleEvent
}

func (s scaleSubject) rowName(condition string) string { return condition + ", " + s.name }

// scaleRun measures the latency of an open loop with millions of keys, or with thousands of TLS connections.
type scaleRun struct {
	*benchRun
	table *table
}

func (r *benchRun) planScale(p program) tablePlan {
	manyConns := int(r.keyCounts[0] / 100) // 10,000 in a standard run
	maxClients := strconv.Itoa(manyConns + 100)
	stint := scaleSubject{
		name:       "stint",
		deployment: p.newDeployment("interval", 1, "--max-clients", maxClients).withMetrics(),
		create:     expiringThrottle,
		events:     r.scaleEvents(provokeCompaction, awaitCompaction, scrapeMetrics, backUpStint),
	}
	rewriteAOF := newForkAction("BGREWRITEAOF", "aof_rewrite_in_progress", "aof_last_bgrewrite_status")
	saveRDB := newForkAction("BGSAVE", "rdb_bgsave_in_progress", "rdb_last_bgsave_status")
	peer := scaleSubject{
		name:       r.peer.name,
		deployment: r.peer.newDeployment("everysec", 1, "--maxclients", maxClients),
		create:     expiringIncrex,
		events:     r.scaleEvents(nil, rewriteAOF, sendInfo, saveRDB),
	}
	if !r.peer.increx {
		peer.name += " SET"
		peer.create = expiringSet
	}

	plan := tablePlan{table: r.report.getOrAddTable(scaleTable), rounds: 1}
	run := scaleRun{r, plan.table}
	for _, event := range stint.events {
		run.addRowPair(stint.rowName(event.name), peer.rowName(event.name))
	}
	for _, s := range []scaleSubject{stint, peer} {
		s.events = slices.DeleteFunc(s.events, func(e scaleEvent) bool { return !r.isRowSelected(scaleTable, s.rowName(e.name)) })
		if len(s.events) > 0 {
			plan.steps = append(plan.steps, step{name: s.name, measure: func(ctx context.Context) error { return run.measureEvents(ctx, s) }})
		}
	}
	for _, n := range []int{conns, manyConns} {
		condition := fmt.Sprintf("TLS -c %d", n)
		run.addRowPair(stint.rowName(condition), peer.rowName(condition))
		for _, s := range []scaleSubject{stint, peer} {
			if row := s.rowName(condition); r.isRowSelected(scaleTable, row) {
				plan.steps = append(plan.steps, step{name: row, measure: func(ctx context.Context) error { return run.measureConnections(ctx, s, row, n) }})
			}
		}
	}
	return plan
}

func (r scaleRun) addRowPair(ours, theirs string) {
	r.table.rows = append(r.table.rows, ours, theirs)
	r.table.ratios = append(r.table.ratios,
		ratio{at: cell{theirs, "p99, " + r.ratioLabel}, of: cell{ours, p99Column}, to: cell{theirs, p99Column}},
		ratio{at: cell{theirs, "longest, " + r.ratioLabel}, of: cell{ours, longestColumn}, to: cell{theirs, longestColumn}})
}

// measureConnections measures a load that takes turns on n TLS connections.
func (r scaleRun) measureConnections(ctx context.Context, s scaleSubject, row string, n int) error {
	return r.withServers(ctx, s.withTLS(), func(on *server) error {
		c := load.Config{Command: s.create.format("k:#", keyLifetime*time.Second), Conns: n, Duration: scaleCycles * r.flushCycle()}
		// stint moves a connection to an event loop after four round trips.
		c.WarmUp = r.flushCycle() + time.Duration(5*n)*time.Second/scaleRate
		r.recordCommands(row, on, c.Command)
		return r.measureLatency(ctx, on.nodes[0], row, c)
	})
}

// measureEvents fills a server with expiring keys, and measures each event. Every request creates a key, so the
// load replaces the keys that expire.
func (r scaleRun) measureEvents(ctx context.Context, s scaleSubject) error {
	return r.withServers(ctx, s.deployment, func(on *server) error {
		command := s.create.format("new:%", keyLifetime*time.Second)
		r.recordCommands(s.rowName("expiring keys"), on, command)
		if err := on.nodes[0].addExpiringKeys(ctx, s.create, r.expiringKeyCount()); err != nil {
			return err
		}
		for _, event := range s.events {
			if err := r.measureEvent(ctx, on.nodes[0], s.rowName(event.name), command, event); err != nil {
				return fmt.Errorf("%s: %w", event.name, err)
			}
		}
		return nil
	})
}

// measureEvent measures from the start of an event until one flush cycle after its end, to include the cleanup.
func (r scaleRun) measureEvent(ctx context.Context, p *process, row, command string, event scaleEvent) error {
	c := load.Config{Command: command, Conns: conns, Duration: 2*time.Minute + scaleCycles*r.flushCycle()}
	c.During = func() error { return errors.Join(event.run(ctx, p), sleep(ctx, r.flushCycle())) }
	if event.prepare == nil {
		c.WarmUp = r.settleTime
	} else if err := event.prepare(ctx, p); err != nil {
		return err
	}
	return p.verifyExpiryDuring(func() error { return r.measureLatency(ctx, p, row, c) })
}

// measureLatency runs c as an open loop at scaleRate, and adds a row.
func (r scaleRun) measureLatency(ctx context.Context, p *process, row string, c load.Config) error {
	c.Pipeline = 1
	c.Keys = manyKeys
	c.Rate = scaleRate
	c.Seed = uint64(r.table.round)
	c.RoundRobin = true
	c.PauseGC = true
	result, err := load.Run(ctx, p.targetLoad(c))
	if err != nil {
		return err
	}
	r.table.add(row, "seconds", result.Elapsed.Seconds())
	r.table.add(row, p50Column, 1000*result.Latency(50).Seconds())
	r.table.add(row, p99Column, 1000*result.Latency(99).Seconds())
	r.table.add(row, longestColumn, 1000*result.Latency(100).Seconds())
	return job{}.verifyReplies(result)
}

func (r scaleRun) recordCommands(title string, on *server, command string) {
	if r.table.round == 0 {
		r.table.commands = append(r.table.commands, "# "+title, commandLine(on.args(0, shownAddrs)), "#   built-in generator: "+command)
	}
}
