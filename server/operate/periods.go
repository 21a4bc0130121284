package operate

import (
	"context"
	"strings"

	"github.com/stint-dev/stint/server/resp"
)

// BillingPeriod is a key's usage in one period of a calendar quota, from a USAGE reply.
type BillingPeriod struct {
	Period  string `json:"period"` // the local date on which the period began
	StartMs int64  `json:"start_ms"`
	EndMs   int64  `json:"end_ms"`
	Used    int64  `json:"used"`
	Limit   int64  `json:"limit"`
	Exempt  int64  `json:"exempt"`
}

// Used returns the units that count against the key's limit. Unlike Remaining, a block, a ban or an exemption does
// not change it.
func (k *Key) Used() int64 { return k.inspector.chargedUnits() }

// findKeysWithPastUsage returns the keys "part" and "policy:part" that have usage in an earlier period. Such a key
// has no counter until its first request of the current period. policies is the reply of POLICY LIST.
func findKeysWithPastUsage(ctx context.Context, s Server, policies resp.Reply, part string) (keys []string, err error) {
	var commands [][]string
	for _, item := range policies.Items {
		p := parseFields(item)
		if name := p.text("name"); p.number("history") > 0 {
			commands = append(commands, []string{"USAGE", name, strings.TrimPrefix(part, name+":")})
		}
	}
	histories, err := sendBestEffort(ctx, s, commands...)
	for i, periods := range histories {
		if len(periods.Items) > 1 { // even a new key has the current period
			keys = append(keys, commands[i][1]+":"+commands[i][2])
		}
	}
	return keys, err
}

// readBillingPeriods reads the key's usage history into k.Periods. It also corrects k.owed if INSPECT did not
// report the overage. An error reply is not fatal, so that a user who may not run USAGE still gets the rest of the
// report.
func (k *keyInspector) readBillingPeriods(ctx context.Context, s Server) error {
	hasHistory := k.policy.number("history") > 0
	lacksOverage := k.debt > 0 && k.Granted == 0 && k.checkGrantable() == nil // INSPECT reports overage only for keys with grants
	if (!hasHistory && !lacksOverage) || k.isMultiCallerNetwork() {
		return nil
	}
	replies, err := s.Do(ctx, []string{"USAGE", k.name, k.trimPolicy(k.key)})
	for _, reply := range replies {
		current := itemAt(reply, 0)
		if overage := itemAt(current, 8); lacksOverage && overage.Kind == ':' {
			k.owed = max(0, k.debt-usedAboveAllowance(k.chargedUnits(), replyInt(overage), k.allowance()))
		}
		if !hasHistory {
			break
		}
		if reply.Kind == '-' {
			k.warn("The key's usage history cannot be shown: %s", Escape(reply.Text))
		}
		for _, row := range reply.Items {
			k.Periods = append(k.Periods, BillingPeriod{
				Period: itemAt(row, 0).Text, StartMs: replyInt(itemAt(row, 1)), EndMs: replyInt(itemAt(row, 2)),
				Used: replyInt(itemAt(row, 3)), Limit: replyInt(itemAt(row, 4)), Exempt: replyInt(itemAt(row, 6)),
			})
		}
	}
	return err
}
