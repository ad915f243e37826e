"""Replacing SAs with decoy keys, in memory and, through `test_on_real_kernels`, on Linux."""

import errno
import os
import re
from collections.abc import Sequence
from random import Random

import pytest
from msgspec.structs import replace

from gossipsa.backends.decoys import with_decoy_keys
from gossipsa.backends.kernel.backend import SaId, SetNumbers, SetPacketLimit
from gossipsa.backends.kernel.client_sas import client_sas
from gossipsa.backends.kernel.sa_keys import KeyedSa, keyed_sas, sa_keys
from gossipsa.backends.kernel.xfrm.codec.sa_copies import decode_sa_copy
from gossipsa.backends.kernel.xfrm.codec.sa_messages import encode_new_sa
from gossipsa.backends.netlink.framing import HEADER
from gossipsa.backends.netlink.sockets import RequestSocket
from gossipsa.errors import CallerError
from gossipsa.identifiers import Endpoint, Secret
from gossipsa.ipsec.lanes import SHARED_FIRST
from tests.backends.kernel.rigs import Rig, XfrmRig, run
from tests.backends.kernel.samples import CLIENT, CLIENT6, GATEWAY, GATEWAY6
from tests.backends.kernel.test_contract import IN, LANE, OUT, TO_INNER, errnos, esp_packet
from tests.client_states import make_client_state

_SAMPLE = make_client_state(Random(1))
CHILD = replace(_SAMPLE.children[0], inbound_spi=IN.spi, outbound_spi=OUT.spi, remote_selectors=TO_INNER)
STATE = replace(
    _SAMPLE,
    ike_sas=(replace(_SAMPLE.ike_sa, local=Endpoint(GATEWAY, 4500), remote=Endpoint(CLIENT, 4500)),),
    children=(CHILD,),
)
IN_KEY, OUT_KEY = KEYS = sa_keys(STATE)


def in_range(sent: int, packets: int = 10_000, sa_id: SaId = OUT) -> KeyedSa:
    limit = SetPacketLimit(id=sa_id, soft=sent + packets, hard=sent + packets)
    return KeyedSa(replace(OUT_KEY, id=sa_id), SetNumbers(id=sa_id, sent=sent), limit)


async def import_decoys(rig: Rig) -> None:
    sas = [replace(sa, encapsulation=None) for sa in client_sas(with_decoy_keys(STATE, os.urandom))]
    assert errnos(await rig.kernel.add_sas(sas)) == [0, 0]
    await rig.carry(sas[0])


@pytest.mark.parametrize("we_initiated", [False, True])
@pytest.mark.parametrize("secret", [None, Secret(b"s" * 32)])
def test_keys_are_those_of_the_negotiation(*, we_initiated: bool, secret: Secret | None) -> None:
    child = replace(CHILD, encryption=12, integrity=12, we_initiated=we_initiated, shared_secret=secret)
    successor = make_client_state(Random(2)).ike_sa
    state = replace(STATE, ike_sas=(STATE.ike_sa, successor), children=(child,))
    negotiated = {sa.id: sa.encryption_key + sa.integrity_key for sa in client_sas(state)}
    assert {key.id: key.derive(16 + 32) for key in sa_keys(state)} == negotiated


def test_outbound_key_needs_a_range() -> None:
    with pytest.raises(CallerError, match="packet limit"):
        keyed_sas(STATE, [], [SetNumbers(id=OUT, sent=LANE)])


@pytest.mark.parametrize(
    ("key", "numbers", "is_decoy"),
    [
        (OUT_KEY, {}, True),
        (OUT_KEY, {"sent": 50}, True),
        (OUT_KEY, {"sent": SHARED_FIRST}, True),
        (OUT_KEY, {"sent": SHARED_FIRST, "packet_limit": SHARED_FIRST + 10_000}, False),
        (IN_KEY, {}, True),
    ],
)
def test_doubtful_sa_is_a_decoy_if_the_kernel_hides_keys(key, numbers, is_decoy) -> None:
    (sa,) = (each for each in client_sas(STATE) if each.id == key.id)
    zeros = {name: Secret(bytes(len(getattr(sa, name)))) for name in ("encryption_key", "integrity_key")}
    message = bytes(encode_new_sa(replace(sa, **zeros, **numbers), window_packets=32, now_s=0))
    assert decode_sa_copy(message, HEADER.size, len(message)).is_decoy_for(key) == is_decoy


@pytest.mark.parametrize("packets", [0, 3])
async def test_real_key_sends_only_its_range(exact_rig: Rig, packets: int) -> None:
    await import_decoys(exact_rig)
    assert await exact_rig.send() == 1
    assert await exact_rig.kernel.find_decoys(KEYS) == (IN, OUT)
    assert errnos(await exact_rig.kernel.replace_sas([in_range(LANE, packets)])) == [0]
    assert await exact_rig.kernel.find_decoys(KEYS) == (IN,)
    sent = [await exact_rig.send() for _ in range(packets + 1)]
    assert sent == [*range(LANE + 1, LANE + 1 + packets), None]


async def test_neither_decoy_nor_real_sa_accepts_a_replay(rig: Rig) -> None:
    async def accepted_after(sequence: int) -> int:
        await rig.receive(esp_packet(sequence, key=client_sas(STATE)[1].encryption_key))
        return (await rig.kernel.sas_of([IN]))[0].packets

    await import_decoys(rig)
    assert await accepted_after(99) == 0
    assert errnos(await rig.kernel.replace_sas([KeyedSa(IN_KEY, SetNumbers(id=IN, received=100))])) == [0]
    assert await accepted_after(99) == 0
    assert await accepted_after(101) == 1
    assert await rig.kernel.sas_of([IN]) == await rig.kernel.withdraw_sas([IN_KEY])


async def test_inbound_sa_in_use_can_get_a_decoy_again(rig: Rig) -> None:
    await import_decoys(rig)
    decoy = sa_keys(with_decoy_keys(STATE, os.urandom))[0]
    for sequence, key in enumerate((IN_KEY, decoy), 1):
        assert errnos(await rig.kernel.replace_sas([KeyedSa(key, SetNumbers(id=IN))])) == [0]
        await rig.receive(esp_packet(sequence, key=client_sas(STATE)[1].encryption_key))
        assert (await rig.kernel.sas_of([IN]))[0].packets == 1


async def test_real_sa_only_moves_forward(rig: Rig) -> None:
    await import_decoys(rig)
    await rig.kernel.replace_sas([in_range(LANE)])
    assert await rig.send() == LANE + 1
    assert errnos(await rig.kernel.replace_sas([in_range(LANE)])) == [errno.EINVAL]
    assert await rig.send() == LANE + 2
    assert errnos(await rig.kernel.replace_sas([in_range(LANE + 50_000)])) == [0]
    assert await rig.send() == LANE + 50_001


async def test_only_a_real_sa_has_a_final_state(rig: Rig) -> None:
    await import_decoys(rig)
    await rig.kernel.replace_sas([in_range(LANE)])
    assert await rig.send() == LANE + 1
    (outbound,) = await rig.kernel.sas_of([OUT])
    assert await rig.kernel.withdraw_sas(KEYS) == (None, outbound)
    assert await rig.kernel.sas() == ()
    assert await rig.kernel.withdraw_sas(KEYS) == (None, None)


async def test_missing_sa_is_not_created_and_does_not_stop_the_batch(rig: Rig) -> None:
    decoy, _ = client_sas(with_decoy_keys(STATE, os.urandom))
    ids = [SaId(0x4000 + index, CLIENT) for index in range(70)]
    await rig.kernel.add_sas([replace(decoy, id=each) for each in ids[::2]])
    answers = await rig.kernel.replace_sas([in_range(LANE, sa_id=each) for each in ids])
    assert errnos(answers) == [0, errno.ESRCH] * 35
    assert {sa.id: sa.sent for sa in await rig.kernel.sas()} == dict.fromkeys(ids[::2], LANE)


async def test_message_is_not_repeated_if_its_answer_is_lost(
    real_rig: XfrmRig, monkeypatch: pytest.MonkeyPatch
) -> None:
    execute, batches = RequestSocket.execute, []

    def overflow(_: RequestSocket) -> None:
        raise OSError(errno.ENOBUFS, "overflow")

    async def lose_answers(socket: RequestSocket, messages: Sequence[bytearray]) -> object:
        batches.append(len(messages))
        with monkeypatch.context() as patch:
            patch.setattr(RequestSocket, "receive_nowait", overflow)
            return await execute(socket, messages)

    await import_decoys(real_rig)
    monkeypatch.setattr(RequestSocket, "execute", lose_answers)
    assert errnos(await real_rig.kernel.replace_sas([in_range(LANE)])) == [errno.ENOBUFS]
    assert batches == [2]
    assert await real_rig.send() == LANE + 1


_GCM = "aead 'rfc4106(gcm(aes))' {} 128"
_KINDS = {
    "marked": (f"{_GCM} mode tunnel mark 7 output-mark 9 if_id 5 flag esn replay-window 1024", (36,)),
    "in UDP": (f"{_GCM} mode tunnel encap espinudp 4500 61000 0.0.0.0 extra-flag dont-encap-dscp", (20,)),
    "IPv6": (f"{_GCM} mode transport sel src {GATEWAY6} dst {CLIENT6} proto udp dport 1701", (20,)),
    "CBC": ("enc 'cbc(aes)' {} auth-trunc 'hmac(sha256)' {} 96 replay-window 32", (32, 32)),
    "3DES": ("enc 'cbc(des3_ede)' {} auth-trunc 'hmac(md5)' {} 96", (24, 16)),
    "NULL": ("enc 'ecb(cipher_null)' '' auth-trunc 'hmac(sha1)' {} 96", (20,)),
    "GMAC": ("aead 'rfc4543(gcm(aes))' {} 128", (20,)),
}


@pytest.mark.parametrize("kind", _KINDS)
async def test_everything_but_keys_numbers_and_limits_is_kept(real_rig: XfrmRig, kind: str) -> None:
    def listing() -> str:
        return re.sub(r"oseq \w+|.*\((packets|bytes)\).*", "", run("ip -s xfrm state"))

    options, lengths = _KINDS[kind]
    source, destination = (GATEWAY6, CLIENT6) if kind == "IPv6" else (GATEWAY, CLIENT)
    decoys = [os.urandom(length).hex() for length in lengths]
    run(
        f"ip xfrm state add src {source} dst {destination} proto esp spi {OUT.spi} reqid 77 "
        f"limit time-soft 500 limit time-hard 600 {options.format(*(f'0x{key}' for key in decoys))}"
    )
    expected, real = listing(), OUT_KEY.derive(sum(lengths)).hex()
    for decoy in decoys:
        assert decoy in expected
        expected, real = expected.replace(decoy, real[: len(decoy)]), real[len(decoy) :]
    keyed = in_range(LANE, sa_id=SaId(OUT.spi, destination))
    assert errnos(await real_rig.kernel.replace_sas([keyed])) == [0]
    assert listing() == expected
    assert await real_rig.kernel.find_decoys([keyed.key]) == ()
    (sa,) = await real_rig.kernel.sas()
    assert (sa.sent, sa.packet_limit) == (LANE, LANE + 10_000)
    assert await real_rig.kernel.withdraw_sas([keyed.key]) == (sa,)
