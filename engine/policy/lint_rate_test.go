package policy

import "testing"

func TestCheckRate(t *testing.T) {
	for word, want := range map[string]string{
		"1.000/h": "1000/h or 1/h", "10.500": "10500 or 10.5", "1.125/m": "1125/m or 1.1250/m", "100.000/30d": "100000/30d or 100/30d",
	} {
		if err := CheckRate(word); err == nil || err.Error() != "ambiguous rate '"+word+"': write "+want {
			t.Errorf("%s: %v, want the advice %s", word, err, want)
		}
	}
	for _, word := range []string{"0.125/s", "1.125", "1.5/h", "1.1250/m", "1000.000/h", "1000/h", "1000/1000h"} {
		if err := CheckRate(word); err != nil {
			t.Error(err)
		}
	}
}
