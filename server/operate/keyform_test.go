package operate

import (
	"fmt"
	"testing"
)

// A caller can have a key for each form, so parsing a key again for each form takes quadratic time.
func TestMatchParsesADescriptorOnce(t *testing.T) {
	countAllocations := func(formCount int) float64 {
		var forms keyForms
		for i := range formCount {
			forms = append(forms, parseKeyForm(fmt.Sprintf("shop,route=%03d,user=*", i)))
		}
		key := fmt.Sprintf("shop,route=%03d,user=alice", formCount-1)
		return testing.AllocsPerRun(10, func() {
			form, _ := forms.match(key)
			if form.text != forms[formCount-1].text {
				t.Fatalf("%s matches %q, want the last form", key, form.text)
			}
		})
	}
	few, many := countAllocations(50), countAllocations(500)
	if many > few {
		t.Errorf("a match allocates %v times with 50 forms, and %v times with 500", few, many)
	}
}
