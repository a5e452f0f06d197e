// The Chinese texts of the holders of disk and memory, and of delayed messages.
import type en from '../en/usage'

const zh: typeof en = {
	usage: {
		resource: '资源',
		resources: { disk: '磁盘', memory: '内存' },
		used: (used) => `已使用 ${used}`,
		used_of: (used, capacity) => `已使用 ${used}，共 ${capacity}`,
		missing: (nodes) => `以下节点已停机或运行较旧的版本，因此未列出：${nodes}`,
		groups: '占用最多的分组',
		holders: '占用最多者',
		group: '分组',
		holder: '占用者',
		holder_count: '占用者数量',
		kind: '类型',
		kinds: { client: '客户端', retained: '保留消息', delayed: '延迟消息', stream: '消息流', connector: '连接器', node: '发往节点的队列' },
		group_kinds: { clients: '没有挂载点的客户端', tenant: '租户', mountpoint: '挂载点', stream: '消息流', connector: '连接器', node: '节点' },
		size: '大小',
		limited: '已受限',
		limited_about: '受限的占用者已达到其公平份额，因此会丢弃或拒绝消息',
		none: '目前没有占用。队列、消息流、保留消息和延迟消息占用空间后会显示在这里。',
		on_disk: '磁盘占用',
		on_disk_about: '包含额外开销的大小。仅对节点上占用最多的 20 个分组和占用者可知。',
	},
	delayed: {
		title: '延迟消息',
		filter: '主题过滤器',
		publisher: '发布者',
		due: '发布时间',
		payloads: '显示消息内容',
		shown: (shown, all) => `${shown} / ${all}`,
		none: '没有延迟消息。发布到 $delayed/秒数/主题 的消息会在这里等待。',
		no_match: '没有匹配的延迟消息。请修改主题过滤器或发布者。',
		delete: '删除匹配的消息',
		delete_about: '请先输入主题过滤器或发布者。过滤器 # 匹配所有不以 $ 开头的主题。',
		confirm: (n) => `删除 ${n} 条延迟消息？`,
		means: '所有匹配的消息将在全部节点上永久删除，不会再发布。',
		deleted: (n) => `已删除 ${n} 条延迟消息。`,
	},
}

export default zh
