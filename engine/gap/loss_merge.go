package gap

// Loss is a gap that is known before the state can store it. The zero Loss is none.
type Loss struct {
	Cause Cause `json:"cause"`
	From  int64 `json:"from"`         // unix ns; 0: all earlier usage is affected
	To    int64 `json:"to,omitempty"` // 0: it ends when decisions resume

	Unsettled int64 `json:"unsettled,omitempty"` // see Gap
}

// AddUnsettled notes a request whose settlement may be lost, by its time, unix ns. 0 is none.
func (l *Loss) AddUnsettled(at int64) {
	if at > 0 && (l.Unsettled == 0 || at < l.Unsettled) {
		l.Unsettled = at
	}
}

// Join returns a loss that covers both, with the cause of the one that began first.
func (l Loss) Join(other Loss) Loss {
	if l == (Loss{}) || (other != (Loss{}) && other.From < l.From) {
		l, other = other, l
	}
	l.AddUnsettled(other.Unsettled)
	if other != (Loss{}) && l.To != 0 && (other.To == 0 || other.To > l.To) {
		l.To = other.To
	}
	return l
}
