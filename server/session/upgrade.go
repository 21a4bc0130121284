package session

import (
	"bytes"
	"strings"

	"github.com/stint-dev/stint/engine"
	"github.com/stint-dev/stint/server/command"
)

// notUpgraded returns the error for a command that needs policy.PlansLevel while the cluster or the upstream is below
// that, or "". An older leader would call it unknown or invalid, which does not tell the way out.
func (s *Session) notUpgraded(cmd *command.Command, args [][]byte) string {
	form, before := formOfPlans(cmd.FullName(), args), s.server.Asker.BeforePlans
	if form == "" || before == nil || !before() {
		return ""
	}
	return command.ErrEngine(engine.ErrLevel) + ", because " + form + " needs stint 0.5"
}

// formOfPlans names what releases before 0.5 lack of a command, or returns "".
func formOfPlans(name string, args [][]byte) string {
	switch name {
	case "grant":
		return "GRANT"
	case "gap|list", "gap|accept":
		return "GAP"
	case "policy|set":
		return findForm("POLICY SET", args[3:], "TIER", "TIERS", "lifetime")
	case "override|del":
		return findForm("OVERRIDE DEL", args[4:], "BLOCK", "TOP", "KEEPBLOCK")
	case "override|set":
		if rule := args[4]; len(rule) > 1 && strings.IndexByte("xX+", rule[0]) >= 0 && '0' <= rule[1] && rule[1] <= '9' {
			return "a raise such as x10 or +500"
		}
		return findForm("OVERRIDE SET", args[5:], "KEEPBLOCK", "lifetime")
	}
	return ""
}

// findForm names the command with the first of the keywords that is among its words, other than as free text, or returns "".
func findForm(name string, words [][]byte, keywords ...string) string {
	for i := 0; i < len(words); i++ {
		if command.EqualFold(words[i], "NOTE") || command.EqualFold(words[i], "IF") {
			i++
			continue
		}
		word := words[i][bytes.LastIndexByte(words[i], '/')+1:] // the period of 100/lifetime
		for _, keyword := range keywords {
			if bytes.EqualFold(word, []byte(keyword)) {
				return name + " with " + keyword
			}
		}
	}
	return ""
}
