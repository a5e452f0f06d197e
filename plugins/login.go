package plugins

// Account is a Plugin that logs in to its server with credentials of its own.
type Account interface {
	// Login must not block.
	Login() Login
}

// Login is what the health checks have shown about a plugin's own credentials.
type Login struct {
	Works     bool  // the last check has succeeded
	HasWorked bool  // since the plugin started
	Rejection error // set if the server has explicitly rejected the last login
}

// Logins returns the logins of the running plugins that have one, by name. The errors contain no secrets.
func (s *Set) Logins() map[string]Login {
	all := map[string]Login{}
	for name, e := range s.entries {
		account, ok := e.running().(Account)
		if !ok {
			continue
		}
		login := account.Login()
		if login.Rejection != nil {
			login.Rejection = sanitize(s.opt.States.Config(), login.Rejection)
		}
		all[name] = login
	}
	return all
}
