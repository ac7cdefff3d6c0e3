"""The layers of Django Channels, unchanged: a sender at one node, receivers at another.

`RedisChannelLayer` receives by a script that names no key, and sends to a group by one with the keys of all its channels.
"""

import asyncio
import unittest

import support

try:
    from channels_redis.core import RedisChannelLayer
    from channels_redis.pubsub import RedisPubSubChannelLayer
except ImportError:
    RedisChannelLayer = None

PATIENCE = 20  # seconds


@unittest.skipIf(RedisChannelLayer is None, "channels_redis is not installed (scripts/test installs it)")
class Layers(unittest.IsolatedAsyncioTestCase):
    async def all_of_a_group_get_all_messages(self, layer, **options):
        first, _, last = support.client_ports()
        sender, receiver = (layer([f"redis://{host}:{port}/0"], **options) for host, port in (first, last))
        channels = [await receiver.new_channel() for _ in range(3)]
        for channel in channels:
            await receiver.group_add("room", channel)
        for number in range(5):
            message = {"type": "chat", "number": number}
            await sender.group_send("room", message)
            received = await asyncio.wait_for(asyncio.gather(*map(receiver.receive, channels)), PATIENCE)
            self.assertEqual(received, [message] * 3)
        return sender, receiver

    async def test_the_layer_of_queues_with_a_hash_tag(self):
        for layer in await self.all_of_a_group_get_all_messages(RedisChannelLayer, prefix="{asgi}"):
            await layer.close_pools()

    async def test_the_layer_of_subscriptions(self):
        for layer in await self.all_of_a_group_get_all_messages(RedisPubSubChannelLayer):
            await layer.flush()
