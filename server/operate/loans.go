package operate

import (
	"fmt"
	"strings"

	"github.com/stint-dev/stint/engine/policy"
	"github.com/stint-dev/stint/server/internal/format"
)

// setLoanFields sets the loan fields from the INSPECT reply. free is the number of tokens that are neither used nor
// lent, and is negative if the key is in debt.
func (k *keyInspector) setLoanFields(free int64) {
	if k.Algorithm != "token-bucket" { // ignore loans left from before a change of algorithm; the next request converts the key
		if k.state.number("loans") > 0 {
			delete(k.state, "holders")
		}
		return
	}
	k.Lent, k.Loans = k.state.number("lent"), k.state.number("loans")
	k.borrowed = k.borrowed || k.Loans > 0
	k.deniedByLoans = k.Lent > 0 && (k.Reason == "quota" || k.Reason == "reduced") && free+k.Lent > 0
}

// describeLoans returns a clause such as "5 tokens are on loan to 2 borrowers". ofLimit, such as " of its 20", is
// inserted after the number of tokens.
func (k *keyInspector) describeLoans(ofLimit string) string {
	tokens, borrowers := "tokens are", format.Number(k.Loans)+" borrowers"
	if k.Lent == 1 && ofLimit == "" {
		tokens = "token is"
	} else if k.Lent == 1 {
		tokens = "tokens is"
	}
	if k.Loans == 1 {
		borrowers = "one borrower"
	}
	return fmt.Sprintf("%s%s %s on loan to %s", format.Number(k.Lent), ofLimit, tokens, borrowers)
}

// explainLoans explains a denial that is caused by loans, and suggests a fix.
func (k *keyInspector) explainLoans(say func(string, ...any)) {
	switch of := " of its " + format.Number(k.Limit); {
	case k.Lent < k.Limit:
		say("%s, and the rest is used.", k.describeLoans(of))
	case k.Lent == k.Limit:
		say("%s.", k.describeLoans(of))
	default:
		say("%s, more than its limit of %s.", k.describeLoans(""), format.Number(k.Limit))
	}
	say("Borrowers still allow requests from their loans, and return what they do not need. A loan that expires counts as used, and the estimated wait assumes that all loans expire.")
	switch {
	case k.Policy == "" || policy.IsRule(k.Policy):
		say("To leave more for other callers, raise the limit, or use a policy with BORROW no.")
	case k.policy.text("borrow") == "no":
		say("Policy %s makes no new loans.", k.Policy)
	default:
		say("To leave more for other callers, raise the limit, or give policy %s a shorter horizon or BORROW no.", k.Policy)
	}
}

// describeBorrowHorizon describes the time within which borrowers learn of a change.
func (k *keyInspector) describeBorrowHorizon() string {
	if ms := parsePeriodMs(k.policy.text("borrow")); ms > 0 {
		return "one horizon (" + Span(ms) + ")"
	}
	return "one horizon (at most 1 s)"
}

// LoansWarning returns a warning that clients with loans learn of a change to the key only after a delay. It
// returns "" if the key has no loans.
func (k *Key) LoansWarning() string {
	if !k.inspector.borrowed {
		return ""
	}
	return "Borrowers learn of a change within " + k.inspector.describeBorrowHorizon() + ", and can spend their loans until then. " +
		"A borrower that cannot reach the server can spend its loan until the loan expires."
}

// addLoanNotes notes in each action that borrowers learn of changes late. For a blocked or banned key, it also adds
// a warning.
func (k *keyInspector) addLoanNotes() {
	if !k.borrowed {
		return
	}
	for i := range k.Actions {
		a := &k.Actions[i]
		a.Effect += " Borrowers learn of the change within " + k.describeBorrowHorizon() + "."
		if a.ID == "reset" || strings.HasPrefix(a.ID, "unblock") {
			a.Effect += " Until then they can spend their loans on top of the limit."
		}
	}
	if k.Reason == "blocked" || k.Reason == "banned" {
		k.Warnings = append(k.Warnings, k.LoansWarning())
	}
}
