package embedded

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/stint-dev/stint/client"
	"github.com/stint-dev/stint/cmd/stint/e2e/testnet"
)

// casesClock is the time at which the cases of client/testdata/cases.json start.
const casesClock = 1893501000000000000

// casesWithoutGo are the cases that do not apply to the Go client, with the reason.
var casesWithoutGo = map[string]string{
	"an invalid final cost keeps the estimate": "the cost does not compile",
	"the text of a limit has no options":       "Override passes its text to the server as it is",
}

// httpFields are the fields of a result that only package httplimit has in Go.
var httpFields = []string{"status", "headers", "body", "problem", "policies"}

type caseStep struct {
	Send   []any
	Call   string
	Limits [][]any // a policy, a key, and perhaps a cost, units or the text of a limit
	Inside []caseStep
	Settle any // the costs in order, or by policy
	Throw  bool
	Want   map[string]any
	Error  string

	Policy, Key, ID, Note string
	Capacity              float64
	Rate                  any
	Ago                   int
	TimeoutMs             int64 `json:"timeout_ms"`
	DurationMs            int64 `json:"duration_ms"`
	Options               struct{ Keep bool }
}

var (
	errThrown = errors.New("the work has failed")
	errDenied = errors.New("denied")
)

func TestTheGoClientPassesTheSharedCases(t *testing.T) {
	data, err := os.ReadFile("../../client/testdata/cases.json")
	if err != nil {
		t.Fatal(err)
	}
	var table struct {
		Cases []struct {
			Name  string
			Steps []caseStep
		}
	}
	if err := json.Unmarshal(data, &table); err != nil {
		t.Fatal(err)
	}
	for _, c := range table.Cases {
		if casesWithoutGo[c.Name] != "" {
			continue
		}
		t.Run(c.Name, func(t *testing.T) {
			testnet.Bubble(t, func(t *testing.T, _ *testnet.Network) {
				s := start(t, Config{Durability: DurabilityNone, DebugClock: new(int64(casesClock)), EnableDebugCommand: true})
				caseRunner{t, clientOf(t, client.Options{Dial: s.Dial}), redisOf(t, s)}.runSteps(c.Steps)
			})
		})
	}
}

type caseRunner struct {
	t      *testing.T
	limits *client.Client
	plain  *redis.Client
}

func (r caseRunner) runSteps(steps []caseStep) {
	for _, step := range steps {
		if slices.ContainsFunc(step.Limits, hasFractionalUnits) {
			continue
		}
		got, err := r.runStep(r.t.Context(), &step)
		if class := classifyCaseError(err); class != step.Error {
			r.t.Fatalf("%+v: the error is %v, of the class %q", step, err, class)
		}
		for field, want := range step.Want {
			if !slices.Contains(httpFields, field) && toJSON(got[field]) != toJSON(want) {
				r.t.Errorf("%+v: %s is %s", step, field, toJSON(got[field]))
			}
		}
	}
}

// runStep returns the step's result, with the field names of the table.
func (r caseRunner) runStep(ctx context.Context, step *caseStep) (map[string]any, error) {
	timeout := time.Duration(step.TimeoutMs) * time.Millisecond
	switch step.Call {
	case "":
		return r.sendCommand(ctx, step.Send)
	case "limit":
		return resultFields(r.checkLimits(ctx, step))
	case "peek":
		return resultFields(r.checkLimits(ctx, step, client.Peek()))
	case "throttle":
		rate := fmt.Sprint(step.Rate)
		if perSecond, ok := step.Rate.(float64); ok {
			rate = fmt.Sprintf("1/%.0fms", 1000/perSecond)
		}
		return resultFields(r.limits.Throttle(ctx, step.Key, int64(step.Capacity), rate))
	case "wait":
		result, err := client.Wait(ctx, timeout, func(ctx context.Context) (client.Result, error) { return r.checkLimits(ctx, step) })
		if err == nil && !result.Allowed {
			err = errDenied
		}
		return resultFields(result, err)
	case "reserve":
		return r.reserve(ctx, step)
	case "usage":
		periods, err := r.limits.Usage(ctx, step.Policy, step.Key)
		if err != nil {
			return nil, err
		}
		p := periods[step.Ago]
		return map[string]any{
			"period": p.Date, "used": p.Used, "limit": p.Limit, "remaining": p.Remaining,
			"granted": p.Granted, "overage": p.Overage, "settled": p.Settled, "kept": p.Kept,
		}, nil
	}
	policy, key := step.Limits[0][0].(string), step.Limits[0][1].(string)
	duration := time.Duration(step.DurationMs) * time.Millisecond
	switch step.Call {
	case "lease":
		return nil, r.limits.Lease(ctx, policy, key, timeout, func(context.Context) error { return r.runWork(step) })
	case "grant":
		grant := r.limits.Grant
		if step.Options.Keep {
			grant = r.limits.GrantKept
		}
		granted, err := grant(ctx, policy, key, unitsOf(step.Limits[0]), step.ID)
		return map[string]any{"granted": granted}, err
	case "override":
		return nil, r.limits.Override(ctx, policy, key, step.Limits[0][2].(string), duration, step.Note)
	case "end_override":
		_, err := r.limits.EndOverride(ctx, policy, key)
		return nil, err
	case "block":
		return nil, r.limits.Block(ctx, policy, key, cmp.Or(duration, client.Never), step.Note)
	case "unblock":
		_, err := r.limits.Unblock(ctx, policy, key)
		return nil, err
	case "overrides":
		all, err := r.limits.Overrides(ctx, policy, key)
		layers := []any{}
		for _, o := range all {
			layers = append(layers, []any{o.Limit, msOrNull(o.EndsAfter), o.Note})
		}
		return map[string]any{"layers": layers}, err
	}
	r.t.Fatalf("the call %q is unknown", step.Call)
	return nil, nil
}

func (r caseRunner) sendCommand(ctx context.Context, args []any) (map[string]any, error) {
	reply, err := r.plain.Do(ctx, args...).Result()
	fields := make(map[string]any)
	byName, _ := reply.(map[any]any)
	for name, value := range byName {
		fields[fmt.Sprint(name)] = value
	}
	return fields, err
}

func (r caseRunner) checkLimits(ctx context.Context, step *caseStep, options ...client.Option) (client.Result, error) {
	if len(step.Limits) == 1 {
		l := step.Limits[0]
		return r.limits.Limit(ctx, l[0].(string), l[1].(string), append(options, client.Cost(unitsOf(l)))...)
	}
	all, _, err := r.limits.LimitAll(ctx, requestsOf(step)...)
	return all, err
}

// reserve does what the block of reserve does in Python and Node.
func (r caseRunner) reserve(ctx context.Context, step *caseStep) (map[string]any, error) {
	reservation, err := r.limits.Reserve(ctx, requestsOf(step))
	if err != nil {
		return nil, err
	}
	if !reservation.Allowed {
		return nil, errDenied
	}
	failure := r.runWork(step)
	if failure != nil && step.Settle == nil {
		return nil, cmp.Or(reservation.Cancel(), failure)
	}
	costs := make([]int64, len(step.Limits))
	for i, l := range step.Limits {
		cost := any(float64(unitsOf(l)))
		switch settle := step.Settle.(type) {
		case []any:
			cost = settle[i]
		case map[string]any:
			name, _, _ := strings.Cut(l[0].(string), "@")
			cost = cmp.Or(settle[l[0].(string)], settle[name], cost)
		}
		costs[i] = int64(cost.(float64))
	}
	return resultFields(reservation.Result, cmp.Or(reservation.Settle(ctx, costs...), failure))
}

func (r caseRunner) runWork(step *caseStep) error {
	r.runSteps(step.Inside)
	if step.Throw {
		return errThrown
	}
	return nil
}

func requestsOf(step *caseStep) (requests []client.Request) {
	for _, l := range step.Limits {
		var options []client.Option
		if len(l) > 2 {
			options = append(options, client.Cost(unitsOf(l)))
		}
		requests = append(requests, client.For(l[0].(string), l[1].(string), options...))
	}
	return requests
}

func unitsOf(limit []any) int64 {
	if len(limit) < 3 {
		return 1
	}
	return int64(limit[2].(float64))
}

func hasFractionalUnits(limit []any) bool {
	units, _ := limit[len(limit)-1].(float64)
	return units != float64(int64(units))
}

func resultFields(r client.Result, err error) (map[string]any, error) {
	return map[string]any{
		"allowed": r.Allowed, "limit": r.Limit, "remaining": r.Remaining, "reason": r.Reason,
		"retry_after_ms": msOrNull(r.RetryAfter), "delay_ms": msOrNull(r.Delay), "reset_ms": msOrNull(r.ResetAfter),
	}, err
}

func msOrNull(d time.Duration) any {
	if d == client.Never {
		return nil
	}
	return d.Milliseconds()
}

// classifyCaseError returns the class that the error has in Python and Node.
func classifyCaseError(err error) string {
	switch {
	case err == nil:
		return ""
	case errors.Is(err, errThrown):
		return "Thrown"
	case errors.Is(err, errDenied), errors.Is(err, client.ErrNoSlot), errors.Is(err, client.ErrSpent):
		return "Denied"
	case errors.Is(err, client.ErrUnknownPolicy):
		return "UnknownPolicy"
	case errors.Is(err, client.ErrUnavailable):
		return "Unavailable"
	}
	return "InvalidRequest"
}

func toJSON(value any) string {
	text, _ := json.Marshal(value) // the table's values all have a JSON form
	return string(text)
}
