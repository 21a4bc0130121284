package main

import (
	"bytes"
	"context"
	"fmt"
	"log/slog"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stint-dev/stint/cmd/stint/internal/cli"
	"github.com/stint-dev/stint/cmd/stint/internal/memcap"
	"github.com/stint-dev/stint/engine"
)

func TestTheDefaultMemoryLimitFollowsTheCapAndTheData(t *testing.T) {
	for _, c := range []struct{ cap, used, want int64 }{ // MiB
		{0, 0, 1}, {128, 0, 32}, {512, 0, 128}, {1024, 0, 384}, {4096, 0, 1920},
		{1024, 200, 384}, {1024, 384, 416}, {1024, 576, 577}, {1024, 800, 801},
	} {
		b := memoryBudget{cap: memcap.Cap{Bytes: c.cap * mebibyte}}
		if got := b.defaultMaxMemory(c.used * mebibyte); got != c.want*mebibyte {
			t.Errorf("cap %d MiB with %d MiB loaded: the limit is %d bytes, want %d MiB", c.cap, c.used, got, c.want)
		}
	}
	b := memoryBudget{cap: memcap.Cap{Bytes: 1 << 30}}
	if empty, full := b.goMemoryLimit(0), b.goMemoryLimit(960*mebibyte); empty != 896*mebibyte || full != 1028*mebibyte {
		t.Errorf("the soft limit is %d without keys and %d with 960 MiB", empty, full)
	}
	mapped := memoryBudget{cap: memcap.Cap{Bytes: 1 << 30, Source: "RLIMIT_DATA"}}
	if soft := mapped.goMemoryLimit(0); soft != 768*mebibyte {
		t.Errorf("the soft limit under a ulimit is %d", soft)
	}
	limit := int64(0)
	for range 30 { // each start finds the limit of the last one used up
		limit = b.defaultMaxMemory(limit)
	}
	if limit+limit/4+limit/8 > b.bytesForKeys() {
		t.Errorf("restarts during a flood raise the limit to %d", limit)
	}
}

func TestNoCapAndGOMEMLIMITAreLeftAlone(t *testing.T) {
	if newMemoryBudget(new(cli.Process), memcap.Cap{}, true, nil) != nil {
		t.Error("there is a budget without a cap")
	}
	if newMemoryBudget(&cli.Process{Environ: []string{"GOMEMLIMIT=off"}}, memcap.Cap{Bytes: 1 << 30}, true, nil).setGoLimit != nil {
		t.Error("the budget overrides GOMEMLIMIT")
	}
}

func TestABuildWithCgoWarnsUnderAUlimit(t *testing.T) {
	for _, c := range []struct {
		source     string
		cgo, warns bool
	}{{"RLIMIT_AS", true, true}, {"RLIMIT_DATA", true, true}, {"RLIMIT_AS", false, false}, {"/sys/fs/cgroup/memory.max", true, false}} {
		b, log := budgetOf(t, true, 0)
		b.cap.Source, b.cgo = c.source, c.cgo
		b.onStateLoaded(b.keys)
		if strings.Contains(log.String(), "CGO_ENABLED=0") != c.warns {
			t.Errorf("%+v: %s", c, log)
		}
	}
}

// budgetOf returns a budget under a cap of 8 MiB, which has been given a keyspace with a limit.
func budgetOf(t *testing.T, derive bool, limit int64) (*memoryBudget, *bytes.Buffer) {
	keys, err := engine.New(engine.Options{MaxMemory: limit, Shards: 1})
	if err != nil {
		t.Fatal(err)
	}
	log := new(bytes.Buffer)
	b := newMemoryBudget(&cli.Process{Environ: []string{"GOMEMLIMIT=off"}}, memcap.Cap{Bytes: 8 * mebibyte}, derive, slog.New(slog.NewTextHandler(log, nil)))
	b.onStateLoaded(keys)
	return b, log
}

func TestAChosenMemoryLimitStaysAndAMismatchIsLoggedOnce(t *testing.T) {
	for limit, want := range map[int64]int{0: 1, 2 * mebibyte: 0, 3 * mebibyte: 1} {
		b, log := budgetOf(t, false, limit)
		b.applyDefaultMaxMemory()
		b.updateGoLimitAndWarn()
		if b.keys.MaxMemory() != limit || strings.Count(log.String(), "level=WARN") != want {
			t.Errorf("--max-memory %d became %d, want it unchanged with %d warnings:\n%s", limit, b.keys.MaxMemory(), want, log)
		}
	}
	b, log := budgetOf(t, true, 0)
	b.keys.SetMaxMemory(0) // CONFIG SET
	b.applyDefaultMaxMemory()
	b.updateGoLimitAndWarn()
	if b.keys.MaxMemory() != 0 || !strings.Contains(log.String(), "allows more than the memory cap holds") {
		t.Errorf("after CONFIG SET maxmemory 0 the limit is %d:\n%s", b.keys.MaxMemory(), log)
	}
}

func TestTheDefaultMemoryLimitCoversWhatARaftNodeCatchesUpWith(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b, log := budgetOf(t, true, 0)
		caughtUp, stop := make(chan struct{}), make(chan struct{})
		defer close(stop)
		go b.watch(func(ctx context.Context) error {
			select {
			case <-caughtUp:
				return nil
			case <-ctx.Done():
				return ctx.Err()
			}
		}, stop)
		time.Sleep(10*memoryCheckInterval + memoryCheckInterval/2)
		replicate(t, b.keys, 4*mebibyte)
		close(caughtUp)
		synctest.Wait()
		if used, limit := b.keys.UsedMemory(), b.keys.MaxMemory(); limit < used+mebibyte {
			t.Errorf("the limit is %d with %d bytes in use", limit, used)
		}
		time.Sleep(3 * memoryCheckInterval)
		synctest.Wait()
		if strings.Count(log.String(), "level=WARN") != 1 || !strings.Contains(log.String(), "the keys take nearly all of the memory cap") {
			t.Errorf("want one warning of the data:\n%s", log)
		}
	})
}

// replicate stores keys regardless of the limit, as a follower does.
func replicate(t *testing.T, keys *engine.Keyspace, bytes int64) {
	defer keys.SetMaxMemory(keys.MaxMemory())
	keys.SetMaxMemory(0)
	for i := 0; keys.UsedMemory() < bytes; i++ {
		tx := keys.Begin(0)
		_, err := tx.Add(fmt.Appendf(nil, "%01000d", i), 1)
		tx.End()
		if err != nil {
			t.Fatal(err)
		}
	}
}
