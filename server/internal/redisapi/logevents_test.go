package redisapi

import (
	"bytes"
	"fmt"
	"log/slog"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stint-dev/stint/engine"
	"github.com/stint-dev/stint/engine/store"
)

// gate is a log that can be held up.
type gate struct {
	bytes.Buffer
	open chan struct{}
}

func (g *gate) Write(p []byte) (int, error) {
	<-g.open
	return g.Buffer.Write(p)
}

// TestNotesOfDecisionsAreLogged fails when bans, or calls that can never pass, are not in the log, fill
// it, or have decisions wait for it.
func TestNotesOfDecisionsAreLogged(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ks, err := engine.New(engine.Options{})
		if err != nil {
			t.Fatal(err)
		}
		log := &gate{open: make(chan struct{})}
		s, err := New(Config{Keyspace: ks, Addrs: []string{"127.0.0.1:0"}, MaxClients: 1, Log: slog.New(slog.NewTextHandler(log, nil))})
		if err != nil {
			t.Fatal(err)
		}
		s.running.Go(s.logEngineEvents)
		do := func(line string) {
			args := bytes.Fields([]byte(line))
			cmd, refusal := s.info.Commands.Find(args)
			if refusal != "" {
				t.Fatal(refusal)
			}
			s.info.Asker.Store.Run(&store.Batch{Requests: []store.Request{{Cmd: cmd.Index(), Args: args}}})
		}
		do("POLICY SET strict token-bucket 1 1/m BAN 1 1m 1h")
		do("POLICY SET watched token-bucket 1 1/m BAN 1 1m 1h SHADOW")
		call := func() {
			do("THROTTLE user:1 10 100 60")
			do("THROTTLE user:1 10 100 60 PEEK")
			do("CL.THROTTLE user:2 9 100 60 60")
			for _, line := range []string{"CL.THROTTLE user:3 9 10 86400", "THROTTLE user:3 10 10/s", "WINDOW user:4 9 1h", "WINDOW user:4 10 1h"} {
				do(line)
			}
		}
		for i := range 50 {
			do(fmt.Sprint("LIMIT strict ", i, " 2"))
			do(fmt.Sprint("LIMIT strict ", i, " 2"))
			do(fmt.Sprint("LIMIT watched ", i, " 2"))
			call()
		}
		time.Sleep(bansEvery)
		synctest.Wait() // the log is held up, and nothing was
		call()
		do("LIMIT strict late 2")
		close(log.open)
		for range 150 {
			call()
			time.Sleep(time.Second)
		}
		close(s.stop)
		s.running.Wait()
		text := log.String()
		for want, times := range map[string]int{
			`msg="a key is banned: use UNBAN to lift the ban" policy=strict key=strict:`: 9,
			"key=strict:0 db=0":        1,
			"key=strict:late db=0":     1,
			"to log each\" count=42\n": 1,
			"banned":                   10,
			"THROTTLE key 10 100/60s\" key=user:1 cost=60 capacity=10 others=": 3,
			"or use a policy\" key=user:3 db=0 others=":                        3,
			"user:4": 0,
		} {
			if n := strings.Count(text, want); n != times {
				t.Errorf("%q is there %d times, want %d", want, n, times)
			}
		}
		if t.Failed() {
			t.Log(text)
		}
	})
}
