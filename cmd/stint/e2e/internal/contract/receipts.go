package contract

import (
	"time"

	"github.com/stint-dev/stint/engine"
)

// Receipts are the options ID, TTL and MAXWAIT, and SETTLE. With three shards, {a} and {b} are on different ones.
var Receipts = []Scenario{
	{"a repeat is charged nothing, and a cost is settled once", []Step{
		{0, "POLICY SET once 10 1/m", "OK"},
		{0, "LIMIT once k 5 ID a TTL 10m", "[1 10 5 0 300000 ok]"},
		{0, "LIMIT once k 5 ID a TTL 10m", "[1 10 5 0 300000 repeat]"},
		{0, "LIMIT once k 4 ID a", "-ERR " + engine.ErrRepeatCost.Error()},
		{0, "LIMIT once other 4 ID a", "[1 10 6 0 240000 ok]"},
		{0, "SETTLE once:k a 3", "1"},
		{0, "SETTLE once:k a 3", "1"},
		{0, "SETTLE once:k a 2", "-ERR " + engine.ErrFinalCost.Error() + " (key 'once:k', id 'a')"},
		{0, "LIMIT once k 5 ID a", "-ERR " + engine.ErrSettled.Error()},
		{0, "LIMIT once k 0", "[1 10 7 0 180000 ok]"},
		{29 * time.Second, "SETTLE once:k a 3", "1"},
		{2 * time.Second, "SETTLE once:k a 3", "0"},
	}},
	{"a refund with an ID counts once, for the TTL of its first arrival", []Step{
		{0, "POLICY SET back fixed-window 10 1h", "OK"},
		{0, "LIMIT back k 9 ID a TTL 10m", "[1 10 1 0 3600000 ok]"},
		{0, "REFUND back:k 2 ID a TTL 1m", "[1 10 3 0 3600000]"},
		{0, "REFUND back:k 2 AGE 1ms OF 9 ID a TTL 10m", "[1 10 3 0 3600000]"},
		{0, "REFUND back:k 1 ID b", "[1 10 4 0 3600000]"},
		{0, "LIMIT back k 9 ID a", "[1 10 4 0 3600000 repeat]"},
		{0, "LIMIT back k 1 ID b", "[1 10 3 0 3600000 ok]"},
		{29 * time.Second, "REFUND back:k 1 ID b", "[1 10 3 0 3571000]"},
		{time.Second, "REFUND back:k 1 ID b", "[1 10 4 0 3570000]"},
		{29 * time.Second, "REFUND back:k 2 ID a", "[1 10 4 0 3541000]"},
		{time.Second, "REFUND back:k 2 ID a", "[1 10 6 0 3540000]"},
		{0, "REFUND back:early 1 ID a", "[1 0 0 0 0]"},
		{0, "LIMIT back early 1", "[1 10 9 0 3540000 ok]"},
		{0, "REFUND back:early 1 ID a", "[1 10 9 0 3540000]"},
		{0, "REFUND back:k 1 TTL 1m", "-ERR TTL says how long the receipt of a request lives, which needs an ID: write ID and the request's id before it"},
		{0, "REFUND back:k 1 NOW", "-ERR invalid option 'NOW': want AGE or ID"},
	}},
	{"the reply that grants a policy's lease has the TTL of that lease", []Step{
		{0, "POLICY SET own concurrency 9 10m", "OK"},
		{0, "LIMIT own k ID old", "[1 9 8 0 600000 ok old]"},
		{0, "POLICY SET own concurrency 9 5s JITTER 50 TIER pro 20", "OK"},
		{0, "LIMIT own k ID a", "[1 9 7 0 5000 ok a]"},
		{time.Second, "LIMIT own k ID a", "[1 9 7 0 5000 ok a]"},
		{0, "LIMIT own@pro k ID b", "[1 20 17 0 5000 ok b]"},
		{0, "LIMITALL own k 1 ID c", "[1 -1 0 [[own 1 9 5 0 5000 ok c]]]"},
		{0, "LIMITALL own k 1 ID d own other 1 ID d", "[1 -1 0 [[own 1 9 4 0 5000 ok d] [own 1 9 8 0 5000 ok d]]]"},
		{0, "LIMIT own k PEEK", "[1 9 4 0 599000 ok nil]"},
		{0, "LIMIT own k 0", "[1 9 4 0 599000 ok nil]"},
		{0, "POLICY SET own concurrency 9 5s", "OK"},
		{0, "LIMIT own k 5 ID e", "[0 9 4 5000 599000 quota nil]"},
		{0, "OVERRIDE SET own k 30 7s", "OK"},
		{0, "LIMIT own k ID e", "[1 30 24 0 7000 ok e]"},
		{0, "ACQUIRE own:k 30 7s ID f", "[1 30 23 0 599000 f]"},
	}},
	{"waiting for a slot causes no ban", []Step{
		{0, "POLICY SET slots concurrency 1 30s BAN 1 1m 5m", "OK"},
		{0, "POLICY SET beside fixed-window 1 1h BAN 1 1m 5m", "OK"},
		{0, "LIMIT slots {a} ID a", "[1 1 0 0 30000 ok a]"},
		{0, "LIMIT slots {a} MAXWAIT 1ms ID b", "[0 1 0 30000 30000 quota nil]"},
		{0, "LIMIT slots {a} MAXWAIT 1m", "[0 1 0 30000 30000 quota nil]"},
		{0, "LIMITALL slots {a} 1 ID b MAXWAIT 1m", "[0 0 30000 [[slots 0 1 0 30000 30000 quota nil]]]"},
		{0, "LIMITALL beside {a} 1 slots {a} 1 ID b MAXWAIT 1m", "[0 1 30000 [[beside 1 1 1 0 0 ok] [slots 0 1 0 30000 30000 quota nil]]]"},
		{0, "LIMITALL beside {b} 1 slots {a} 1 ID b MAXWAIT 1m", "[0 1 30000 [[beside 1 1 1 0 0 ok] [slots 0 1 0 30000 30000 quota nil]]]"},
		{0, "LIMIT slots {a} MAXWAIT 0 ID b", "[0 1 0 300000 300000 banned nil]"},
		{0, "LIMIT slots {a} MAXWAIT 1m ID b", "[0 1 0 300000 300000 banned nil]"},
		{0, "LIMIT beside {b}", "[1 1 0 0 3600000 ok]"},
		{0, "LIMITALL beside {b} 1 MAXWAIT 1m", "[0 0 3600000 [[beside 0 1 0 3600000 3600000 banned]]]"},
	}},
	{"a denial leaves no receipt, and an expired one stays charged", []Step{
		{0, "WINDOW expires 5 1h 6 FIXED ID a", "[0 5 5 -1 0]"},
		{0, "SETTLE expires a 1", "0"},
		{0, "WINDOW expires 5 1h 2 FIXED ID a", "[1 5 3 0 3600000]"},
		{29 * time.Second, "WINDOW expires 5 1h 2 FIXED ID a", "[1 5 3 0 3571000]"},
		{2 * time.Second, "SETTLE expires a 1", "0"},
		{0, "WINDOW expires 5 1h 2 FIXED ID a", "[1 5 1 0 3569000]"},
	}},
	{"a cancel stops a request that it has overtaken", []Step{
		{0, "POLICY SET overtaken 10 1/m", "OK"},
		{0, "SETTLE overtaken:{b} a 0 overtaken-seat a 0", "[0 0]"},
		{29 * time.Second, "LIMITALL overtaken {a} 5 ID a overtaken {b} 5 ID a", "-ERR " + engine.ErrSettled.Error()},
		{0, "LIMIT overtaken {a} 0", "[1 10 10 0 0 ok]"},
		{0, "ACQUIRE overtaken-seat 1 1m ID a", "-ERR " + engine.ErrSettled.Error()},
		{0, "SETTLE overtaken:{b} a 3", "0"},
		{2 * time.Second, "LIMIT overtaken {b} 5 ID a", "[1 10 5 0 300000 ok]"},
	}},
	{"a higher cost is a debt, and a lower one creates no units", []Step{
		{0, "THROTTLE debt 10 1/s 5 ID a", "[1 10 5 0 5000]"},
		{0, "SETTLE debt a 12", "1"},
		{0, "THROTTLE debt 10 1/s", "[0 10 -2 3000 12000]"},
		{0, "THROTTLE refilled 10 1/s 5 ID a", "[1 10 5 0 5000]"},
		{5 * time.Second, "THROTTLE refilled 10 1/s 9 ID b", "[1 10 1 0 9000]"},
		{0, "SETTLE refilled a 0", "1"},
		{0, "THROTTLE refilled 10 1/s 0", "[1 10 1 0 9000]"},
		{0, "DEL refilled", "1"},
		{0, "THROTTLE refilled 10 1/s 4", "[1 10 6 0 4000]"},
		{0, "SETTLE refilled b 0", "1"},
		{0, "THROTTLE refilled 10 1/s 0", "[1 10 6 0 4000]"},
	}},
	{"a repeat keeps its place in a queue", []Step{
		{0, "LEAK place 10 1/s 4 MAXWAIT 0", "[1 10 6 0 4000]"},
		{0, "LEAK place 10 1/s MAXWAIT 3s ID a", "[0 10 6 1000 4000]"},
		{0, "LEAK place 10 1/s MAXWAIT 4s ID a", "[1 10 5 4000 5000]"},
		{time.Second, "LEAK place 10 1/s MAXWAIT 4s ID a", "[1 10 6 3000 4000]"},
	}},
	{"a block denies a repeat, and a deleted policy can be settled", []Step{
		{0, "POLICY SET edited 10 1/m", "OK"},
		{0, "LIMIT edited k 5 ID a", "[1 10 5 0 300000 ok]"},
		{0, "OVERRIDE SET edited k BLOCK", "OK"},
		{0, "LIMIT edited k 5 ID a", "[0 10 0 -1 -1 blocked]"},
		{0, "POLICY DEL edited", "1"},
		{0, "SETTLE edited:k a 1", "1"},
		{0, "THROTTLE edited:k 10 1/m 0", "[1 10 9 0 60000]"},
	}},
	{"several limits and a lease are settled together", []Step{
		{0, "POLICY SET units 10 1/m", "OK"},
		{0, "POLICY SET seats concurrency 1 1m", "OK"},
		{0, "LIMITALL units {a} 5 ID r seats {b} 1 ID r TTL 1h", "[1 -1 0 [[units 1 10 5 0 300000 ok] [seats 1 1 0 0 60000 ok r]]]"},
		{0, "LIMITALL units {a} 5 ID r seats {b} 1 ID r TTL 1h", "[1 -1 0 [[units 1 10 5 0 300000 repeat] [seats 1 1 0 0 60000 ok r]]]"},
		{0, "SETTLE units:{a} r 2 seats:{b} r 1 units:{b} r 2", "[1 1 0]"},
		{0, "SETTLE units:{a} r 2 seats:{b} r 1", "[1 1]"},
		{0, "LIMITALL units {a} 8 seats {b} 1 ID s", "[1 -1 0 [[units 1 10 0 0 600000 ok] [seats 1 1 0 0 60000 ok s]]]"},
	}},
	{"a delayed attempt does not take a lease that is settled", []Step{
		{0, "POLICY SET late concurrency 1 1m", "OK"},
		{0, "LIMIT late k ID a", "[1 1 0 0 60000 ok a]"},
		{0, "SETTLE late:k a 1", "1"},
		{0, "LIMIT late k ID a", "-ERR " + engine.ErrSettled.Error()},
		{0, "LIMITALL late k 1 ID a", "-ERR " + engine.ErrSettled.Error()},
		{0, "ACQUIRE late:k 1 1m ID a", "-ERR " + engine.ErrSettled.Error()},
		{30 * time.Second, "ACQUIRE late:k 1 1m ID a", "[1 1 0 0 60000 a]"},
		{0, "RELEASE late:k a", "1"},
		{0, "LIMIT late k ID a", "[1 1 0 0 60000 ok a]"},
	}},
}

// Usage is HISTORY and USAGE. Its replies have dates, so it must be the first scenario of a Place.
var Usage = Scenario{"a cost belongs to the period that admitted it", []Step{
	{0, "POLICY SET billed calendar-window 100 day HISTORY 1", "OK"},
	{0, "USAGE billed k", "[[" + firstDay + " 0 100 100 0 0 0 0 0]]"},
	{23 * time.Hour, "LIMIT billed k 50 ID a TTL 2h", "[1 100 50 0 3600000 ok]"},
	{0, "OVERRIDE SET billed k OPEN FOR 1m", "OK"},
	{0, "LIMIT billed k 5", "[1 100 100 0 0 exempt]"},
	{time.Hour, "LIMIT billed k 7", "[1 100 93 0 86400000 ok]"},
	{0, "SETTLE billed:k a 30", "1"},
	{0, "USAGE billed k", "[[" + secondDay + " 7 100 93 0 0 0 0 0] [" + firstDay + " 35 100 70 5 0 0 30 0]]"},
	{24 * time.Hour, "USAGE billed k", "[[" + thirdDay + " 0 100 100 0 0 0 0 0] [" + secondDay + " 7 100 93 0 0 0 0 0]]"},
}}

const (
	firstDay  = "2100-01-01 4102444800000 4102531200000"
	secondDay = "2100-01-02 4102531200000 4102617600000"
	thirdDay  = "2100-01-03 4102617600000 4102704000000"
)
