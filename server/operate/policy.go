package operate

import (
	"cmp"
	"context"
	"fmt"
	"strings"
	"time"

	"github.com/stint-dev/stint/engine/policy"
	"github.com/stint-dev/stint/server/internal/format"
	"github.com/stint-dev/stint/server/resp"
)

// SetPolicy sends a POLICY SET command, which must include at least the policy's name, and returns the reply. On
// success, it also returns the warnings that the server only logs, such as options that the edit has dropped.
// Warnings about the previous version require permission to read the policy.
func SetPolicy(ctx context.Context, s Server, command []string) (reply resp.Reply, warnings []string, err error) {
	name := command[2]
	replies, err := s.Do(ctx, []string{"TIME"}, []string{"POLICY", "GET", name}, command)
	if err != nil {
		return reply, nil, err
	}
	reply = replies[2]
	args := toByteSlices(command[3:])
	described := parseFields(replies[1])
	was := cmp.Or(described.text("full_spec"), described.text("spec"))
	was = strings.TrimSpace(was + " " + tierArgsOf(described))
	var replaced *policy.Policy // nil if the policy is new, or could not be read
	old, invalid := policy.Parse([]byte(name), toByteSlices(strings.Fields(was)))
	if invalid == nil {
		replaced = &old
	}
	next, invalid := policy.ParseEdit([]byte(name), args, replaced)
	if reply.Kind == '-' || invalid != nil { // rejected, or changed concurrently
		return reply, nil, nil
	}
	now := time.Now().UnixNano()
	if replies[0].Kind != '-' {
		now = parseTimeMs(replies[0]) * int64(time.Millisecond)
	}
	warnings = policy.Warnings(&next, now)
	if replaced == nil {
		return reply, warnings, nil
	}
	if dropped := policy.DroppedTiers(&old, &next); dropped != "" {
		warnings = append(warnings, fmt.Sprintf("policy %s no longer has these tiers, whose callers now get the policy's own limit: %s. Previous definition: %s", name, dropped, was))
	}
	if dropped := policy.DroppedOptions(&old, &next, args); dropped != "" {
		warnings = append(warnings, fmt.Sprintf("policy %s no longer has %s, because POLICY SET removes any option that is not repeated. Previous definition: %s", name, dropped, was))
	}
	if effect := policy.EffectOnGrants(&old, &next); effect != "" {
		if which := formatGrantCount(ctx, s, name); which != "" {
			warnings = append(warnings, fmt.Sprintf("the grants of policy %s (%s) %s. Previous definition: %s", name, which, effect, was))
		}
	}
	return reply, warnings, nil
}

// formatGrantCount describes how many grants a policy has, as in "3 in all". It returns "" if there are none, and
// "if it has any" if the count cannot be read.
func formatGrantCount(ctx context.Context, s Server, name string) string {
	replies, err := s.Do(ctx, []string{"POLICY", "GRANTS", name})
	switch {
	case err != nil || replies[0].Kind == '-':
		return "if it has any"
	case replyInt(replies[0]) == 0:
		return ""
	}
	return format.Number(replyInt(replies[0])) + " in all"
}

func toByteSlices(args []string) [][]byte {
	all := make([][]byte, len(args))
	for i, word := range args {
		all[i] = []byte(word)
	}
	return all
}
