// The Chinese texts. The compiler checks them against the English ones.
import frame from './zh/frame'
import integration from './zh/integration'
import monitoring from './zh/monitoring'
import security from './zh/security'
import settings from './zh/settings'
import sites from './zh/sites'
import streams from './zh/streams'
import traffic from './zh/traffic'
import usage from './zh/usage'

export default { ...frame, ...integration, ...monitoring, ...security, ...settings, ...sites, ...streams, ...traffic, ...usage }
