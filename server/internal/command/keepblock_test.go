package command

import (
	"strings"
	"testing"
)

func TestOnlyDelBlockEndsABlock(t *testing.T) {
	for _, key := range []string{"k", "10.0.0.1", "ip=10.0.0.1", "10.0.0.0/8", "[2001:DB8::1]"} {
		for change, afterwards := range map[string]string{
			"SET b KEY 5000 month":        ":5000 ",
			"SET b KEY 5000 month FOR 1h": ":5000 ",
			"SET b KEY OPEN":              "exempt",
			"SET b KEY OPEN FOR 1h":       "exempt",
			"DEL b KEY":                   "[:1 :100 ",
			"DEL b KEY KEEPDAY":           "[:1 :100 ",
			"DEL b KEY KEEPBLOCK":         "[:1 :100 ",
			"DEL b KEY TOP":               "[:1 :100 ",
		} {
			billingSteps(t, [][2]string{
				{"OVERRIDE SET b " + key + " 300 month", "OK"},
				{"OVERRIDE SET b " + key + " BLOCK", "OK"},
				{"OVERRIDE " + strings.Replace(change, "KEY", key, 1), ""},
				{"LIMIT b " + key, "blocked"},
				{"OVERRIDE DEL b " + key + " BLOCK", ":1"},
				{"LIMIT b " + key, afterwards},
			})
		}
	}
}

func TestARulesKeyDoesNotLiftTheBlockOfItsNetwork(t *testing.T) {
	billingSteps(t, [][2]string{
		{"OVERRIDE SET b 2001:db8::/64 BLOCK", "OK"},
		{"OVERRIDE SET b ip=2001:db8::/64 5000 month", "OK"},
		{"LIMIT b ip=2001:db8::/64 FROM 2001:db8::1", "blocked"},
		{"OVERRIDE DEL b 2001:db8::/64 BLOCK", ":1"},
		{"LIMIT b ip=2001:db8::/64 FROM 2001:db8::1", "[:1 :5000 "},
	})
}
