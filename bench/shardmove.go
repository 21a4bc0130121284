package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/gomodule/redigo/redis"

	"github.com/stint-dev/stint/bench/internal/load"
)

// planRebalance plans the "move" table, which fills one shard and then moves half of its slots to a second shard
// under load.
func (r *shardRun) planRebalance() tablePlan {
	p := tablePlan{table: r.report.getOrAddTable("move"), rounds: 3}
	column := formatNumber(float64(r.keys)) + " keys, 1 shard to 2"
	r.addStep(&p, column, 2, func(ctx context.Context, set shardSet) error {
		source := set.firstShardLeader()
		if _, err := load.Run(ctx, load.Config{Addr: source.addr, Command: throttle.command, Conns: 4, Pipeline: 500, Keys: r.keys}); err != nil {
			return err
		}
		if _, err := set.fetchInfoAfterCatchUp(ctx); err != nil {
			return err
		}
		var (
			all               sync.WaitGroup
			others            *load.Result
			pauses            series
			errLoad, errProbe error
		)
		moving, moved := context.WithCancel(ctx)
		all.Go(func() {
			others, errLoad = load.Run(moving, load.Config{Addr: source.addr, Command: throttle.command, Conns: 16, Pipeline: 1, Keys: r.keys, Duration: time.Hour})
		})
		all.Go(func() { pauses, errProbe = measureMovePauses(moving, set) })
		begun := time.Now()
		err := set.rebalance(ctx)
		took := time.Since(begun)
		moved()
		all.Wait()
		if errors.Is(errLoad, context.Canceled) {
			errLoad = nil
		}
		if err := cmp.Or(err, errLoad, errProbe, source.verifyKeyCount(r.keys)); err != nil {
			return err
		}
		groups, paused, err := source.readMovePauseMetrics(ctx)
		if err != nil {
			return err
		}
		p.add("pause of a moving key, p50, ms", column, pauses.median())
		p.add("pause of a moving key, p99, ms", column, pauses[(len(pauses)*99+99)/100-1])
		p.add("pause of a moving key, longest, ms", column, pauses[len(pauses)-1])
		p.add("keys watched", column, float64(len(pauses)))
		p.add("mean pause by the server's metrics, ms", column, 1000*paused/groups)
		p.add("groups of slots", column, groups)
		p.add("rebalance, s", column, took.Seconds())
		p.add("load: requests a second", column, others.Rate())
		p.add("load: p99, ms", column, 1000*others.Latency(99).Seconds())
		return nil
	})
	return p
}

const (
	// One in every probeSlotInterval moving slots gets a keyProbe. Probes are started only for the next
	// probeLookahead of those slots, because all probes together would exceed the main load.
	probeSlotInterval = 64
	probeLookahead    = 8
)

// measureMovePauses returns how long each probed key was unavailable during a rebalance, in ms. A probe requests
// its key every millisecond, from before the slot is sealed until the target shard has replied, and the pause is
// the probe's highest latency. A percentile over all requests would hide the pauses, because few requests hit one.
// Slots move in ascending order.
func measureMovePauses(ctx context.Context, set shardSet) (pauses series, err error) {
	source := set.firstShardLeader()
	c, err := source.dialClusterPort()
	if err != nil {
		return nil, err
	}
	defer c.Close()
	var probes []*keyProbe
	for n := slotCount/2 + probeSlotInterval/2; n < slotCount; n += probeSlotInterval {
		w := &keyProbe{slot: uint16(n)}
		for slotOf("k:#", w.key) != w.slot {
			w.key++
		}
		probes = append(probes, w)
	}
	var all sync.WaitGroup
	var owners slotMap
	for started, sealed := 0, 0; sealed < len(probes) && err == nil; {
		last := ctx.Err() != nil
		for ; started < min(sealed+probeLookahead, len(probes)); started++ {
			w := probes[started]
			all.Go(func() { w.err = w.run(source) })
		}
		var answered []*keyProbe // probes that got a reply before the slot map is read below
		for _, w := range probes[sealed:started] {
			if w.gotReply.Load() {
				answered = append(answered, w)
			}
		}
		err = owners.readClusterSlots(c, set.nodes())
		for _, w := range answered {
			w.repliedBeforeSeal = w.repliedBeforeSeal || owners[w.slot] == source
		}
		for ; sealed < started && owners[probes[sealed].slot] != source; sealed++ {
			probes[sealed].sealed.Store(true)
		}
		_ = sleep(ctx, 50*time.Millisecond)
		if last {
			break
		}
	}
	for _, w := range probes {
		w.sealed.Store(true)
	}
	all.Wait()
	for _, w := range probes {
		err = cmp.Or(err, w.err)
		if w.repliedBeforeSeal && owners[w.slot] != source {
			pauses = append(pauses, 1000*w.longest.Seconds())
		}
	}
	if err == nil && len(pauses) < len(probes)/2 {
		err = fmt.Errorf("the pause during the slot move was measured for only %d of %d probe keys", len(pauses), len(probes))
	}
	slices.Sort(pauses)
	return pauses, err
}

// keyProbe is a client that repeatedly requests one key, and records the highest latency.
type keyProbe struct {
	slot              uint16
	key               int64
	gotReply, sealed  atomic.Bool
	repliedBeforeSeal bool // whether the probe got a reply before its slot was sealed
	longest           time.Duration
	err               error
}

func (w *keyProbe) run(on *process) error {
	c, err := on.dial()
	if err != nil {
		return err
	}
	defer c.Close()
	name, args := splitCommand(strings.ReplaceAll(throttle.command, "#", fmt.Sprintf("%012d", w.key)))
	tick := time.NewTicker(time.Millisecond)
	defer tick.Stop()
	for last := false; !last; <-tick.C {
		last = w.sealed.Load()
		begun := time.Now()
		if _, err := redis.Values(c.Do(name, args...)); err != nil {
			return err
		}
		w.longest = max(w.longest, time.Since(begun))
		w.gotReply.Store(true)
	}
	return nil
}

// readMovePauseMetrics returns the number of slot groups that the node has paused, and the total pause time in
// seconds.
func (p *process) readMovePauseMetrics(ctx context.Context) (groups, seconds float64, err error) {
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, "http://"+p.flagValue("--admin-addr")+"/metrics", nil)
	if err != nil {
		return 0, 0, err
	}
	resp, err := http.DefaultClient.Do(req)
	if err != nil {
		return 0, 0, err
	}
	defer resp.Body.Close()
	text, err := io.ReadAll(resp.Body)
	metric := func(name string) float64 {
		_, rest, _ := strings.Cut(string(text), "\n"+name+" ")
		line, _, _ := strings.Cut(rest, "\n")
		v, _ := strconv.ParseFloat(line, 64)
		return v
	}
	groups = metric("stint_shard_move_pauses_total")
	if err == nil && groups == 0 {
		err = errors.New("stint_shard_move_pauses_total is 0 on the source shard after the rebalance")
	}
	return groups, metric("stint_shard_move_pause_seconds_total"), err
}
