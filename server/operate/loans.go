package operate

import (
	"fmt"
	"strings"

	"github.com/stint-dev/stint/engine/policy"
)

// readLoans takes the loans from the reply of INSPECT. free is what is neither used nor lent, below 0 in debt.
func (k *look) readLoans(free int64) {
	if k.Algorithm != "token-bucket" { // the next request converts the key
		if k.held.number("loans") > 0 {
			delete(k.held, "holders")
		}
		return
	}
	k.Lent, k.Loans = k.held.number("lent"), k.held.number("loans")
	k.borrowed = k.borrowed || k.Loans > 0
	k.onLoan = k.Lent > 0 && (k.Reason == "quota" || k.Reason == "reduced") && free+k.Lent > 0
}

// lentText begins a sentence about the loans. of follows the number of tokens.
func (k *look) lentText(of string) string {
	tokens, borrowers := "tokens are", number(k.Loans)+" borrowers"
	if k.Lent == 1 && of == "" {
		tokens = "token is"
	} else if k.Lent == 1 {
		tokens = "tokens is"
	}
	if k.Loans == 1 {
		borrowers = "one borrower"
	}
	return fmt.Sprintf("%s%s %s on loan to %s", number(k.Lent), of, tokens, borrowers)
}

// explainLoans explains a refusal that is due to loans, and names the way out.
func (k *look) explainLoans(say func(string, ...any)) {
	switch of := " of its " + number(k.Limit); {
	case k.Lent < k.Limit:
		say("%s, and the rest is used.", k.lentText(of))
	case k.Lent == k.Limit:
		say("%s.", k.lentText(of))
	default:
		say("%s, more than its limit of %s.", k.lentText(""), number(k.Limit))
	}
	say("Borrowers still allow requests from their loans, and return what they do not need. A loan that expires counts as used, and the wait assumes that all expire.")
	switch {
	case k.Policy == "" || policy.IsRule(k.Policy):
		say("To leave more for other callers, raise the limit, or use a policy with BORROW no.")
	case k.policy.text("borrow") == "no":
		say("Policy %s makes no new loans.", k.Policy)
	default:
		say("To leave more for other callers, raise the limit, or give policy %s a shorter horizon or BORROW no.", k.Policy)
	}
}

// horizonText is how soon borrowers learn of a change.
func (k *look) horizonText() string {
	if ms := limitMs(k.policy.text("borrow")); ms > 0 {
		return "one horizon (" + Span(ms) + ")"
	}
	return "one horizon (at most 1 s)"
}

// LoansWarning says that a change of the key does not reach its borrowers at once. It is empty without loans.
func (k *Key) LoansWarning() string {
	if !k.look.borrowed {
		return ""
	}
	return "Borrowers learn of a change within " + k.look.horizonText() + ", and can spend their loans until then; " +
		"one that cannot reach the server, until its loan expires."
}

// mentionLoans adds the delay of borrowers to each action, and to a block or ban that they may not know of yet.
func (k *look) mentionLoans() {
	if !k.borrowed {
		return
	}
	for i := range k.Actions {
		a := &k.Actions[i]
		a.Effect += " Borrowers learn of it within " + k.horizonText() + "."
		if a.ID == "reset" || strings.HasPrefix(a.ID, "unblock:") {
			a.Effect += " Until then they can spend their loans on top of the limit."
		}
	}
	if k.Reason == "blocked" || k.Reason == "banned" {
		k.Warnings = append(k.Warnings, k.LoansWarning())
	}
}
