package acl

// Names returns the usernames, client IDs and attribute values by which the rules select clients, and their regular expressions. r may be nil.
func (r *Rules) Names() (names, expressions []string) {
	if r == nil {
		return nil, nil
	}
	var add func(selector)
	add = func(s selector) {
		var parts []selector
		switch s := s.(type) {
		case named:
			names = append(names, s.name)
		case matching:
			expressions = append(expressions, s.exact.String())
		case having:
			if s.pattern == nil {
				names = append(names, s.value)
			} else {
				expressions = append(expressions, s.pattern.String())
			}
		case anyOf:
			parts = s
		case allOf:
			parts = s
		}
		for _, part := range parts {
			add(part)
		}
	}
	for _, u := range r.rules {
		add(u.selector)
	}
	return names, expressions
}
