package client

// reasonField is the reason's index in a reply to LIMIT. A row begins with one more field, the policy.
const reasonField = 5

// fieldAt returns field i of an array reply, or the zero value if the reply has no such field of that type.
func fieldAt[T any](value any, i int) (field T) {
	if fields, _ := value.([]any); i < len(fields) {
		field, _ = fields[i].(T)
	}
	return field
}

// readIntegers reads n integers from an array reply, starting at offset.
func readIntegers(reply any, offset, n int) ([]int64, error) {
	ints := make([]int64, n)
	for i := range ints {
		var ok bool
		ints[i], ok = fieldAt[any](reply, offset+i).(int64)
		if !ok {
			return nil, errUnexpectedReply
		}
	}
	return ints, nil
}

// replyAsMap returns the fields of a map reply, or nil for a reply of another type.
func replyAsMap(reply any) map[any]any {
	fields, _ := reply.(map[any]any)
	if list, ok := reply.([]any); ok { // RESP2 encodes a map as an array of names and values
		fields = make(map[any]any)
		for ; len(list) > 1; list = list[2:] {
			if name, ok := list[0].(string); ok {
				fields[name] = list[1]
			}
		}
	}
	return fields
}
