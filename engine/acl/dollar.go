package acl

import "slices"

// WithoutDollar returns the same rules with [Rule.NoDollar], as EMQX 5 reads them. Deny rules are unchanged. r may be nil.
func (r *Rules) WithoutDollar() *Rules {
	if r == nil {
		return nil
	}
	if cached := r.withoutDollar.Load(); cached != nil {
		return cached
	}
	out := r
	isOpen := func(p pattern) bool { return p.noSys && !p.equal }
	for i, u := range r.rules {
		if !slices.ContainsFunc(u.topics, isOpen) {
			continue
		}
		if out == r {
			out = &Rules{rules: slices.Clone(r.rules), index: r.index, name: r.name, sources: r.sources, warnings: r.warnings, hasExceptions: r.hasExceptions, hasAllowRule: r.hasAllowRule}
			out.hasLongRule, out.cite = r.hasLongRule, r.cite
		}
		out.rules[i].topics = slices.Clone(u.topics)
		for j, p := range u.topics {
			out.rules[i].topics[j].noDollar = p.noDollar || isOpen(p)
		}
	}
	r.withoutDollar.Store(out)
	return out
}
