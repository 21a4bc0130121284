package limit

// Share is what one of n nodes may admit by itself while they cannot agree: the
// n-th part of the capacity, rounded down but at least 1, at the n-th part of the
// rate. All n together admit at most max(Capacity, n), and the rate. l must have
// passed Check; so does its share.
func (l BucketLimit) Share(n int64) BucketLimit {
	if n <= 1 {
		return l
	}
	s := BucketLimit{Capacity: max(1, l.Capacity/n), Rate: l.Rate}
	if l.Rate.Period <= (1<<63-1)/n {
		s.Rate.Period *= n
	} else { // a computed rate can have a period of centuries
		s.Rate.Count = max(1, l.Rate.Count/n)
	}
	if s.Check() != nil {
		// It would take too long to fill: slower is not to be had.
		s.Rate = l.Rate
	}
	return s
}

// Slowed is l at a percentage of its rate, 1 to 100. It is exact unless that is out of the bounds of Check, which l
// must have passed.
func (l BucketLimit) Slowed(percent int64) BucketLimit {
	count, parts := l.Rate.Count*percent, int64(100)
	for _, factor := range [...]int64{2, 2, 5, 5} {
		if count%factor == 0 {
			count, parts = count/factor, parts/factor
		}
	}
	s := l
	if count <= MaxUnits && l.Rate.Period <= (1<<63-1)/parts {
		s.Rate = Rate{Count: count, Period: l.Rate.Period * parts}
	} else {
		s.Rate.Count = max(1, count/parts)
	}
	if s.Check() != nil { // it would take too long to fill
		s.Rate = Rate{Count: mul(l.Capacity, l.Rate.Period).ceil(MaxFill), Period: l.Rate.Period}
	}
	return s
}

// Share is what one of n nodes may admit by itself: see BucketLimit.Share.
func (l WindowLimit) Share(n int64) WindowLimit {
	if n > 1 {
		l.Limit = max(min(l.Limit, 1), l.Limit/n)
	}
	return l
}
