package client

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
