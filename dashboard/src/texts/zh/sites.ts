// The Chinese texts of the list of sites.
import type en from '../en/sites'

const zh: typeof en = {
	sites: {
		site: '站点',
		state: '状态',
		states: { ok: '正常', behind: '积压', silent: '无报告', broken: '报告无效' },
		all: '全部',
		search: '按名称搜索',
		online: '在线',
		unknown: '连接状态未知',
		last_seen: (time) => `最后在线 ${time}`,
		reported: (age) => `${age}前报告`,
		backlog: '积压消息',
		backlog_about: '在站点排队的消息数，以及最早一条的等待时间。',
		commands: '待发命令',
		commands_about: '在本服务器上等待发往该站点的消息数，以及最早一条的等待时间。',
		queued: (messages, age) => `${messages}（${age}）`,
		losses: '丢弃 / 死信',
		version: '版本',
		alert: '告警',
		was: (value) => `此前为 ${value}`,
		clock_ahead: (offset) => `其时钟快了 ${offset}。`,
		clock_behind: (offset) => `其时钟慢了 ${offset}。`,
		not_set: '本服务器未读取报告。请将 sites.report_topic 设为 site/+/report 之类的过滤器，并在各站点的桥接上设置 report_topic。',
		none: (filter) => `还没有站点在 ${filter} 上报告。请在各站点的桥接上设置 report_topic，并在访问规则中允许该主题。`,
		no_match: '没有匹配的站点。',
		no_retainer: '新的报告不会被保存。请加载 retainer 插件。',
		ignored: (reports) => `因名称为空或过长而被忽略的报告：${reports}。`,
		forget: '移除',
		forget_title: (name) => `移除 ${name}？`,
		forget_means: '这会删除该站点的报告。其会话和登录凭据保持不变，下次报告时它会重新出现在列表中。',
		forgotten: (name) => `已移除 ${name}。`,
	},
}

export default zh
