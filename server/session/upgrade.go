package session

import (
	"bytes"
	"strings"

	"github.com/stint-dev/stint/engine"
	"github.com/stint-dev/stint/engine/limit"
	"github.com/stint-dev/stint/engine/policy"
	"github.com/stint-dev/stint/server/command"
	"github.com/stint-dev/stint/server/internal/limitview"
)

// upgradeRequiredError returns an error line if the format level of the cluster or upstream is too low for a
// command, and "" otherwise. An older leader would only reject the command as unknown or invalid, without saying
// that an upgrade is needed.
func (s *Session) upgradeRequiredError(cmd *command.Command, args [][]byte) string {
	if before := s.server.Asker.BeforeOverage; before != nil && before() {
		if feature := featureRequiringV06(cmd.FullName(), args); feature != "" {
			return command.ErrEngine(engine.ErrLevel) + ", because " + feature + " needs stint 0.6"
		}
	}
	feature, before := featureRequiringV05(cmd.FullName(), args), s.server.Asker.BeforePlans
	if feature == "" || before == nil || !before() {
		return ""
	}
	return command.ErrEngine(engine.ErrLevel) + ", because " + feature + " needs stint 0.5"
}

// featureRequiringV06 names the feature in a command that needs release 0.6, or returns "".
func featureRequiringV06(name string, args [][]byte) string {
	const zero = "a calendar quota with the limit 0"
	switch name {
	case "grant":
		return describeKeywordUse("GRANT", args[min(6, len(args)):], "KEEP")
	case "policy|set":
		if p, err := policy.Parse(args[2], args[3:]); err == nil && p.Level() >= policy.OverageLevel {
			return zero
		}
	case "override|set":
		renewing := policy.Policy{Name: string(args[2]), Kind: limit.KindCalendar}
		if r, err := policy.ParseOverrideRequest(&renewing, args[4:]); err == nil && r.Rule == policy.OtherLimit && limitview.Units(r.Limit) == 0 {
			return zero
		}
	}
	return ""
}

// featureRequiringV05 names the feature in a command that needs release 0.5, or returns "".
func featureRequiringV05(name string, args [][]byte) string {
	switch name {
	case "grant":
		return "GRANT"
	case "gap|list", "gap|accept":
		return "GAP"
	case "policy|set":
		return describeKeywordUse("POLICY SET", args[3:], "TIER", "TIERS", "lifetime")
	case "override|del":
		return describeKeywordUse("OVERRIDE DEL", args[4:], "BLOCK", "TOP", "KEEPBLOCK")
	case "override|set":
		if rule := args[4]; len(rule) > 1 && strings.IndexByte("xX+", rule[0]) >= 0 && '0' <= rule[1] && rule[1] <= '9' {
			return "a raise such as x10 or +500"
		}
		return describeKeywordUse("OVERRIDE SET", args[5:], "KEEPBLOCK", "lifetime")
	}
	return ""
}

// describeKeywordUse returns "<name> with <keyword>" for the first keyword found in args, or "". It skips the free
// text after NOTE and IF.
func describeKeywordUse(name string, args [][]byte, keywords ...string) string {
	for i := 0; i < len(args); i++ {
		if command.EqualFold(args[i], "NOTE") || command.EqualFold(args[i], "IF") {
			i++
			continue
		}
		word := args[i][bytes.LastIndexByte(args[i], '/')+1:] // in a rate such as 100/lifetime, compare only the period
		for _, keyword := range keywords {
			if bytes.EqualFold(word, []byte(keyword)) {
				return name + " with " + keyword
			}
		}
	}
	return ""
}
