//go:build slow && unix && !race

package raftlog

import (
	"bytes"
	"encoding/json"
	"fmt"
	"maps"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"syscall"
	"testing"
	"time"

	"github.com/stint-dev/stint/persist/internal/datadir"
	"github.com/stint-dev/stint/persist/internal/disktest"
	"github.com/stint-dev/stint/persist/internal/durable"
)

var killPhases = []string{"append", "rotation", "truncation", "to bolt", "to wal", "replay"}

// killEvent is a line of the child: the phase that it enters, the change that it begins, or that this is done.
type killEvent struct {
	Phase          string
	From, To, Term uint64 // Term 0: a deletion
	Vote           uint64
	Done           bool
}

const killEntrySize = 900

func TestLogSurvivesKills(t *testing.T) {
	var seed uint64
	var path string
	if _, err := fmt.Sscanf(os.Getenv(disktest.ChildEnv), "%d %q", &seed, &path); err == nil {
		workUntilKilled(t, seed, path)
	}
	path = filepath.Join(t.TempDir(), datadir.LogFile)
	want, vote, hits := logModel{}, uint64(0), map[string]int{}
	for seed := range 200 {
		cmd := exec.CommandContext(t.Context(), os.Args[0], "-test.run=^"+t.Name()+"$", "-test.timeout=1m")
		cmd.Env = append(os.Environ(), fmt.Sprintf("%s=%d %q", disktest.ChildEnv, seed, path))
		out, err := cmd.CombinedOutput()
		if cmd.ProcessState == nil || cmd.ProcessState.Sys().(syscall.WaitStatus).Signal() != syscall.SIGKILL {
			t.Fatalf("seed %d: %v\n%s", seed, err, out[max(0, len(out)-2000):])
		}
		begun, begunVote, phase := maps.Clone(want), vote, ""
		for line := range bytes.Lines(out) {
			var e killEvent
			must(t, json.Unmarshal(line, &e))
			switch {
			case e.Phase != "":
				phase = e.Phase
			case e.Done:
				want, vote = maps.Clone(begun), begunVote
			case e.Vote != 0:
				begunVote = e.Vote
			case e.Term == 0:
				begun.drop(e.From, e.To)
			default:
				begun.add(disktest.Entries(e.From, e.To, e.Term, killEntrySize)...)
			}
		}
		hits[phase]++
		// A copy, so that recovery is left to the next child.
		l := newLog(t, readLogImage(t, path).write(t), Options{})
		if begun.matches(l) {
			want = begun
		}
		want.check(t, l)
		got, err := l.GetUint64([]byte("CurrentTerm"))
		if got != vote && got != begunVote {
			t.Fatalf("seed %d: the term is %d, want %d: %v", seed, got, vote, err)
		}
		vote = got
		must(t, l.Close())
	}
	t.Logf("kills by phase: %v", hits)
	for _, phase := range killPhases {
		if hits[phase] == 0 {
			t.Errorf("no kill hit the phase %q", phase)
		}
	}
}

// workUntilKilled aims at one phase. It times a run of that phase, and is killed at a random fraction of that
// time into the next. In a replay it is killed at once, so that the recovery from the last kill is hit.
func workUntilKilled(t *testing.T, seed uint64, path string) {
	durable.Default = durable.Synced
	rng, out := rand.New(rand.NewPCG(seed, 22)), json.NewEncoder(os.Stdout)
	tell := func(e killEvent) { must(t, out.Encode(e)) }
	target, phase, since, took := killPhases[rng.IntN(len(killPhases))], "", time.Now(), time.Duration(0)
	if target == "replay" {
		took = 2 * time.Millisecond
	}
	enter := func(next string) {
		if phase == target {
			took = time.Since(since)
		}
		tell(killEvent{Phase: next})
		phase, since = next, time.Now()
		if phase == target && took > 0 {
			at := since.Add(took * time.Duration(rng.IntN(1000)) / 1000)
			running := make(chan struct{})
			go func() {
				for close(running); time.Now().Before(at); { // timers are too coarse
				}
				_ = syscall.Kill(os.Getpid(), syscall.SIGKILL)
			}()
			<-running
		}
	}
	change := func(phase string, e killEvent, do func() error) {
		tell(e)
		enter(phase)
		must(t, do())
		tell(killEvent{Done: true})
	}
	o := Options{segmentSize: 16 << 10, step: func(step string) error {
		if step == "create" && phase == "append" {
			enter("rotation")
		} else if step == "write" && phase == "rotation" {
			enter("append")
		}
		return nil
	}}
	enter("replay")
	l := newLog(t, path, o)
	for term := seed<<16 + 1; ; term++ {
		change("vote", killEvent{Vote: term}, func() error { return l.SetUint64([]byte("CurrentTerm"), term) })
		for range 12 {
			_, last := l.Bounds()
			e := killEvent{From: last + 1 + rng.Uint64N(20)/19, Term: term} // sometimes after a gap
			e.To = e.From + rng.Uint64N(5)
			change("append", e, func() error { return l.StoreLogs(disktest.Entries(e.From, e.To, term, killEntrySize)) })
		}
		first, last := l.Bounds()
		// On bolt, only a deletion of up to deleteEntries is atomic.
		for _, e := range []killEvent{{From: last - rng.Uint64N(10), To: last}, {From: first, To: first + min((last-first)/3, deleteEntries-1)}} {
			change("truncation", e, func() error { return l.DeleteRange(e.From, e.To) })
		}
		enter("close")
		must(t, l.Close())
		o.Store = WAL
		if l.Store() == WAL {
			o.Store = Bolt
		}
		enter("to " + o.Store)
		l = newLog(t, path, o)
	}
}
