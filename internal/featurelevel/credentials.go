package featurelevel

// WithdrawnCredentials is the level from which a cluster records which credentials a configuration has created, and which users may
// have logins with an earlier password.
const WithdrawnCredentials = 19

// Confinement is the level from which new users start confined, and the list for all clients stays confining when it is emptied.
const Confinement = 19
