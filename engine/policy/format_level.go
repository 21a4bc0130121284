package policy

// ReceiptsLevel is the format level (see engine.FormatLevel) that introduced receipts, usage histories and
// Policy.History.
const ReceiptsLevel = 10

// InvoiceLevel is the format level that introduced:
//   - records of the gaps in a usage history, and of usage that is missing from it
//   - the grace period after a policy's History is dropped
//   - partial writes of a key's usage history and grants
const InvoiceLevel = 12

// OverageLevel is the format level that introduced:
//   - grants that pay for overage
//   - grants that outlast their period (GRANT KEEP)
//   - overage and settled usage in usage histories
//   - a limit of 0 for any calendar quota
const OverageLevel = 13

// SavedCountLevel is the format level that introduced saved counts. A key's count under a calendar quota is saved
// when its counter is converted to a shorter period or another algorithm.
const SavedCountLevel = 14

// DefaultsLevel is the format level that introduced soft tiers, hashed credentials and reports. The comment on
// engine.FormatLevel has the whole list.
const DefaultsLevel = 17

// Level returns the format level required to read the policy.
func (p *Policy) Level() int {
	if p.Tiers.caps != "" {
		return DefaultsLevel
	}
	if p.calendarEdit.at != 0 {
		return UndoLevel
	}
	if p.zeros || isZeroQuota(p.Kind, p.Limit) {
		return OverageLevel
	}
	if p.HasLapsed() {
		return InvoiceLevel
	}
	if p.HasTiers() || p.IsLifetime() || p.grants {
		return PlansLevel
	}
	if p.History > 0 {
		return ReceiptsLevel
	}
	if p.Horizon != 0 {
		return LoansLevel
	}
	if p.Day != 0 || p.days {
		return BillingLevel
	}
	if IsRule(p.Name) || p.lengths != (prefixLengths{}) {
		return RulesLevel
	}
	return p.Kind.Level()
}

// Level returns the format level (see engine.FormatLevel) required to read the set.
func (s *Set) Level() int {
	if s.level != nil {
		return s.level()
	}
	return s.highestFormatLevel()
}

func (s *Set) highestFormatLevel() (level int) {
	if s.attachments != nil || len(s.retired) > 0 {
		level = RevisionsLevel
	}
	level = max(level, s.attachments.tombstoneFormatLevel(), s.attachments.declaredFormatLevel())
	for name := range s.retired {
		level = max(level, s.Retired([]byte(name)).Level())
	}
	for _, p := range s.byName {
		level = max(level, p.Level())
	}
	return level
}
