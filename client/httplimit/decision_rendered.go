package httplimit

import (
	"math"
	"strconv"
	"strings"
	"time"

	algorithm "github.com/stint-dev/stint/engine/limit"
	"github.com/stint-dev/stint/engine/policy"
	"github.com/stint-dev/stint/server/answer"
)

// renderedLimits reads the fields RateLimit and RateLimit-Policy that the server has rendered. They have what the rows
// of its reply lack, and what the middleware needs to render other fields or to list the limits of several layers.
type renderedLimits struct {
	states, policies string
}

// describeLimit completes l from its items. earlier are the request's limits before l, which are described already.
func (r renderedLimits) describeLimit(l *answer.Limit, earlier []limitCharge) {
	name := itemName(l.Name, earlier)
	state, isListed := findItem(r.states, name)
	if !isListed {
		l.Shadow = l.Shadow || (l.Allowed && l.Reason == "ok") // the server lists every other counted limit, up to its maximum
		return
	}
	quota, _ := findItem(r.policies, name)
	window := secondsParameter(quota, ";w=")
	l.Window, l.Rate = window, algorithm.Rate{Count: integerParameter(quota, ";q="), Period: int64(window)}
	for _, unit := range [...]policy.Unit{policy.ContentBytes, policy.ConcurrentRequests} {
		if strings.Contains(quota, unit.String()) {
			l.Unit = unit
		}
	}
	if l.Allowed {
		l.Next, l.Lifetime = secondsParameter(state, ";t="), !strings.Contains(state, ";t=")
	}
}

// itemName returns the name of a limit's item. The server numbers a repeated name: api, api-2.
func itemName(name string, earlier []limitCharge) string {
	count := 1
	for i := range earlier {
		if e := &earlier[i]; e.covered == nil && !e.shown.Shadow && strings.EqualFold(e.shown.Name, name) {
			count++
		}
	}
	if count == 1 {
		return name
	}
	return name + "-" + strconv.Itoa(count)
}

// findItem returns the parameters of the item with the given name in a list such as "api";r=9;t=6, "daily";r=99;t=60.
func findItem(list, name string) (parameters string, found bool) {
	for item := range strings.SplitSeq(list, ", ") {
		got, parameters, _ := strings.Cut(strings.TrimPrefix(item, `"`), `"`)
		if got == name {
			return parameters, true
		}
	}
	return "", false
}

// integerParameter returns the integer that follows prefix, such as ";q=", or 0 if there is none.
func integerParameter(parameters, prefix string) int64 {
	_, rest, found := strings.Cut(parameters, prefix)
	if !found {
		return 0
	}
	digits, _, _ := strings.Cut(rest, ";")
	n, _ := strconv.ParseInt(digits, 10, 64)
	return n
}

func secondsParameter(parameters, prefix string) time.Duration {
	const maxSeconds = math.MaxInt64 / int64(time.Second)
	return time.Duration(min(integerParameter(parameters, prefix), maxSeconds)) * time.Second
}
