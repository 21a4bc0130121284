package tools

import "testing"

func TestAmountsAreReadAsPeopleWriteThem(t *testing.T) {
	d := newDesk(t, "POLICY SET quota calendar-window 1000 month", "POLICY SET api 1 1/s", "POLICY SET window fixed-window 1 1m")
	d.want("grant quota:acme 5000 --id a", "exit 0")
	d.want("grant quota:acme -5000 --id b", "Took back 5,000 ")
	for _, amount := range []string{"5k", "5K", "5_000", "5,000", "0.005M"} {
		d.want("grant quota:acme "+amount+" --id a", "This is a repeat")
		d.want("grant quota:acme +"+amount+" --id a", "This is a repeat")
		d.want("grant quota:acme -"+amount+" --id b", "This is a repeat")
		for _, words := range []string{amount, amount + " month", amount + "/month"} {
			d.want("override quota:k "+words, "5,000 a month", "exit 0")
		}
		d.want("override quota:k +"+amount+" --for 1h", "10,000", "exit 0")
		for _, period := range []string{"/m", " per minute", "rpm"} {
			d.want("override api:k "+amount+" "+amount+period, "exit 0")
			d.want("call OVERRIDE GET api k", "5000 5000/m")
		}
	}
	for _, amount := range []string{"5,00", "1,5", "0,500", "5000,000", "1,500k", "1.500k", "1,000_000", "5_", "0.0005k", "5.0000000000001k", "9007199254741k", "9,007,199,254,740,992"} {
		d.want("grant quota:acme "+amount+" --id c", "not an amount", "exit 2")
		d.want("override quota:acme "+amount, "not an amount", "exit 2")
	}
	for _, amount := range []string{"5.000", "1.5", "5m", "5r", "+-5", "0k", "5.0", "5e3", "5e0k"} {
		d.want("grant quota:acme "+amount+" --id c", "not an amount", "exit 2")
	}
	d.want("override api:k 20 1,5/s", "groups of three", "exit 2")
	d.want("override api:k 20 1.5/s", "exit 0")
	d.want("override api:k 20 1.6666666666666667", "exit 0")
	d.want("call OVERRIDE GET api k", "20 5/3s")
	d.want("override window:k 20 1M", "M is ambiguous", "exit 1")
	d.want("override window:k 20 1,500s", "thousands or decimals", "exit 1")
}
