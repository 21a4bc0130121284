//go:build integration && unix

package cluster

import (
	"testing"

	"github.com/anishathalye/porcupine"
)

func TestTheModelOfValuesFindsWhatIsLostOrDoubled(t *testing.T) {
	count := func(n int64) access { return access{verb: counts, n: n} }
	read := func(n int64) access { return access{verb: reads, n: n} }
	write := func(n int64) access { return access{verb: writes, n: n} }
	maybe := func(a access) access { a.unknown = true; return a }
	for name, c := range map[string]struct {
		history []access // one after the other
		ok      bool
	}{
		"plain":                    {[]access{count(1), read(1), count(2)}, true},
		"lost":                     {[]access{count(1), count(2), count(2)}, false},
		"doubled":                  {[]access{count(1), count(3)}, false},
		"stale read":               {[]access{count(1), count(2), read(1)}, false},
		"unknown, late":            {[]access{maybe(count(0)), count(1), count(3)}, true},
		"unknown, never":           {[]access{maybe(count(0)), count(1), count(2)}, true},
		"unknown, twice":           {[]access{maybe(count(0)), count(2), count(4)}, false},
		"unknown, before its call": {[]access{count(2), maybe(count(0))}, false},
		"unknown, seen and lost":   {[]access{maybe(count(0)), read(1), read(0)}, false},
		"time goes on":             {[]access{{verb: counts, n: 1, left: 9}, {verb: counts, n: 2, left: 9}}, true},
		"time goes back":           {[]access{{verb: counts, n: 1, left: 9}, {verb: counts, n: 2, left: 10}}, false},
		"lost write":               {[]access{write(1), write(2), read(1)}, false},
		"unknown write, late":      {[]access{maybe(write(1)), write(2), read(1)}, true},
		"unknown write, twice":     {[]access{maybe(write(1)), read(1), write(2), read(1)}, false},
	} {
		var ops []porcupine.Operation
		for i, a := range c.history {
			ops = append(ops, porcupine.Operation{Input: a, Call: int64(2 * i), Return: int64(2*i + 1)})
		}
		if got := checkTally(ops); (got == porcupine.Ok) != c.ok {
			t.Errorf("%s: %v", name, got)
		}
	}
}

func TestACountWithAnIDAddsOnceAndMayReplyLater(t *testing.T) {
	// The slow count overlaps two others, which follow each other. A read ends the history.
	for name, c := range map[string]struct {
		resendable                bool
		slow, first, second, last int64
		ok                        bool
	}{
		"not sent again":         {true, 1, 2, 3, 3, true},
		"sent again":             {true, 3, 2, 3, 3, true},
		"without an ID":          {false, 3, 2, 3, 3, false},
		"doubled":                {true, 4, 2, 3, 4, false},
		"lost":                   {true, 2, 1, 2, 2, false},
		"missing from its reply": {true, 1, 1, 2, 3, false},
	} {
		ops := []porcupine.Operation{
			{ClientId: 0, Input: access{verb: counts, n: c.slow, resendable: c.resendable}, Call: 0, Return: 5},
			{ClientId: 1, Input: access{verb: counts, n: c.first}, Call: 1, Return: 2},
			{ClientId: 1, Input: access{verb: counts, n: c.second}, Call: 3, Return: 4},
			{ClientId: 1, Input: access{verb: reads, n: c.last}, Call: 6, Return: 7},
		}
		if got := checkTally(ops); (got == porcupine.Ok) != c.ok {
			t.Errorf("%s: %v", name, got)
		}
	}
}
