"""Regression schedules without a mark: the fix is outside the core, is no statement, or has its own test."""

import pytest

from sim.campaigns.standard import run_schedule
from sim.campaigns.standby import is_armed, with_standby
from sim.faults.schedule import parse_schedule
from sim.judge.play import play
from sim.world.sequential_ivs import SequentialIvs

RUNS = {
    "drained gateway has a lane left after sharing with the rebooted owner": (
        713,
        "g2 c1; 0 service route; 500 drain g1 +9000; 0 quirk c1 android; 0 quirk c1 nat; 0 sleep c1 +9000; "
        "700 crash g2 +6000",
    ),
    "dropped packet of a CHILD_SA whose keys are unknown": (
        23000383,
        "g4 c15; 0 timers short; 0 share off; 0 defer off; 0 rekey c1 ike; 0 rekey c2 ike; 0 rekey c3 "
        "ike; 0 rekey c4 ike; 0 rekey c5 ike; 0 forward 1; 3016 interrupt any remove 1 kill +3233; 4204 "
        "drift g3 20000; 5839 cutoff g4 all +2089; 8204 leave g1 +4055; 9875 leave g3 +5565; 10332 stall"
        " g5 +4192; 11675 crash g4 +3013",
    ),
    "IKE rekey in a partition with three holders": (
        20000139,
        "g3 c9; 0 timers short; 0 share off; 0 defer off; 0 service lan; 0 forward 64; 9936 divide "
        "g2,g3,c1,c2|g1,c3 +7113; 11947 rekey c2 ike",
    ),
    "last numbers follow a client whose address was passed on": (
        81,
        "g5 c2; 0 timers short; 0 share off; 0 defer off; 0 service route; 0 cutoff g2 mesh,stream +2399; "
        "234 cutoff g2 mesh,stream +4961; 1433 rekey c2 ike; 2487 kill g3 +1433; 3305 pause g2 +698; 4955 "
        "weather loss=8 double=5 late=30 late_ms=2000 corrupt=5 +4104; 5670 replay c2; 6153 roam c1; 6749 "
        "slow g3 40 +2738; 7024 waver g5 700 +1334; 7180 drain g2 +6088; 7536 pause g5 +62; 8546 oneway "
        "g1,g4 c2,g1,g2,g5 mesh,stream +1216; 8647 crash g3 +3590; 8716 reconnect c2 g3; 9853 kill g1 "
        "+2473; 11775 kill g3 +970; 11855 crash g3 +2946; 11904 crash g5 +4167; 12422 replay c1; 12437 "
        "replay c2",
    ),
    "takeover gives up an IKE_SA that a stalled owner replaced": (
        10718,
        "g4 c2; 0 timers short; 0 share off; 0 defer off; 0 service route; 0 divide g3,g2,c2|g1,g4,g5,c1 "
        "+4136; 2879 return 1000; 3563 rekey c2 ike; 3620 pause g3 +3192; 3731 leave g4 +2019; 11610 cutoff"
        " g3 stream +6943",
    ),
    "contests after three partitions and restarts": (
        200074,
        "g3 c5; 0 timers short; 0 share off; 0 defer off; 0 noreport; 0 quirk c5 named; 0 rekey c1 ike; 0 "
        "rekey c2 ike; 0 rekey c3 ike; 0 rekey c4 ike; 0 rekey c5 ike; 2000 refuse g2 limits ENOMEM 1; 4593"
        " suspend g3 +1430; 5534 divide g1,c2,c1,c5|g2,g3,c3,c4 +1713; 5669 rekey c3 esp; 6402 kill g2 "
        "+4217; 7940 oneway g3 g2,g1,c1,c2 all +6278; 8042 divide g1,c3,c4|g2,g3,c1,c2,c5 +7698; 8464 kill "
        "g1 +4642; 9641 roam c3; 10060 kill g1 +2254; 10844 divide g1,c2,c5|g2,g3,c1,c3,c4 +4277; 11503 "
        "crash g2 +533; 11993 drain g1 +4377",
    ),
    "failed import keeps the replay window": (
        23000679,
        "g3 c2; 0 timers short; 0 share off; 0 arm off; 0 service route; 0 steps 3000 +8736; 0 defer 100; "
        "4104 interrupt any import 6 fail +80; 5202 waver g2 700 +3535; 5580 drain g2 +1550; 8925 replay c2",
    ),
    "placeholder keys are not imported": (
        25000032,
        "g3 c4; 0 timers short; 0 share off; 0 arm off; 0 tickets 0; 0 replay c3; 0 steps 500 +10736; 0 "
        "defer 4000; 402 weather loss=8 double=15 late_ms=2000 corrupt=5 +2373; 616 interrupt any import 7 "
        "kill +1071; 1428 reconnect c1 g1; 1744 replay c3; 2665 interrupt any install 3 crash +2763; 3794 "
        "drain g1 +5949; 4406 reconnect c4 g2; 5080 interrupt any remove 1 fail +1691; 5683 interrupt any "
        "activate 4 fail +2761; 8339 charon g1 +3183; 10225 drain g2 +4679; 11442 oneway g3,g2 c3,c4,g3,g2 "
        "ike +2673",
    ),
    "message ID of a rekeyed IKE_SA is ignored": (
        23000176,
        "g4 c4; 0 timers short; 0 share off; 0 defer off; 0 service route; 0 jump g4 2500; 3103 drain g4 "
        "+1589; 5147 leave g3 +2847; 6519 weather loss=1 double=5 late=30 late_ms=500 corrupt=1 +4508; 7782 "
        "waver g4 700 +5349; 8624 divide g1,g4,c1,c3|g2,g3,c2,c4 +1342; 9424 return 6000; 11208 leave g4 "
        "+4871; 13072 rekey c4 ike",
    ),
    "second connection of a site is imported": (
        24000017,
        "g3 c3; 0 timers short; 0 share off; 0 arm off; 0 jump g2 2500; 0 defer 1000; 446 stall g1 +430; "
        "790 crash g1 +656",
    ),
    "release reaches a former replica": (
        24000714,
        "g3 c4; 0 timers short; 0 share off; 0 defer off; 0 kill g2 +4297; 157 interrupt any remove 1 stall "
        "+1019; 3069 reconnect c4 g2; 4021 interrupt any activate 1 charon +714; 5066 refuse g1 numbers "
        "ESRCH 2; 6813 stall g3 +2854; 7582 cutoff g2 mesh,stream +6540",
    ),
    "claim does not wait for a stalled round trip": (
        23000585,
        "g3 c9; 0 timers short; 0 share off; 0 arm off; 0 service route; 0 defer 1000; 335 crash g1 +4939; "
        "4434 interrupt any import 2 stall +3275; 8327 return 1000; 8336 pause g3 +3982; 11244 cutoff g1 "
        "mesh,stream +2086; 12543 leave g1 +5616",
    ),
    "queued copy goes back to its restarted owner": (
        23000383,
        "g5 c15; 0 timers short; 0 share off; 0 defer off; 0 service lan; 0 refuse g1 numbers ENOMEM 2; 0 "
        "steps 3000 +8658; 0 forward 1; 464 interrupt any restore 1 crash +145; 1016 interrupt any remove 1 "
        "kill +3233; 1710 interrupt any restore 6 crash +2270; 2204 drift g3 20000; 2776 roam c3; 3839 "
        "cutoff g4 all +2089; 6204 leave g1 +4055; 7875 leave g3 +5565; 8321 linger g5 +5314; 8332 stall g5 "
        "+4192; 8833 linger g3 +5634; 9367 weather loss=8 double=5 late_ms=2000 corrupt=1 +7661; 9675 crash "
        "g4 +3013; 11173 crash g4 +4951",
    ),
    "address changes keep their order in a stall": (
        23000300,
        "g3 c3; 0 timers short; 0 share off; 0 arm off; 0 service lan; 0 weather loss=8 double=15 late=10 "
        "late_ms=2000 corrupt=1 +5067; 0 steps 50 +9453; 0 defer 4000; 0 forward 64; 267 deny g2 +6832; 381 "
        "interrupt any import 9 stall +3810; 570 stall g1 +665; 823 interrupt any install 3 stall +2462; "
        "1555 reconnect c1 g1; 1555 return 6000; 2717 interrupt any renumber 3 charon +776; 3201 charon g2 "
        "+1563; 5556 interrupt any install 3 stall +3103; 8083 kill g2 +4809; 8580 deny g3 +2954; 9545 "
        "pause g3 +2557; 9636 return 1000; 10562 leave g2 +4488; 11364 burst c2 18964",
    ),
    "owner that dies between two samples counts": (
        23000578,
        "g4 c5; 0 timers short; 0 share off; 0 arm off; 0 service lan; 0 roam c2; 0 defer 100; 0 forward "
        "64; 958 pause g3 +1004; 964 drain g2 +950; 1427 interrupt any import 8 crash +3502; 9363 crash g4 "
        "+568",
    ),
    "found client has one owner after a drain": (
        1723,
        "g4 c2; 0 timers short; 0 share off; 0 defer off; 0 slow g2 10 +4640; 1085 drain g3 +4165; 4004 "
        "burst c2 2927872; 4352 burst c2 29335; 4551 crash g2 +7853; 4806 kill g1 +4915; 5123 kill g2 "
        "+1250; 7483 weather double=15 late_ms=2000 corrupt=5 +8018; 8494 suspend g1 +3402; 9542 rekey c2 "
        "esp; 9633 divide g1,g3,g4,c2|g2,c1 +3047; 9997 leave g3 +4839; 10664 drain g4 +609",
    ),
    "client is not restored after its deferred import": (
        27000324,
        "g4 c3; 0 timers short; 0 share off; 0 arm off; 0 defer 100; 998 rekey c3 esp; 2409 crash g4 +4200; "
        "2639 crash g1 +2813; 3329 suspend g2 +3196; 4107 charon g3 +2715",
    ),
    "IKE_SA is not rekeyed while a CHILD_SA is being deleted": (
        27000461,
        "g3 c3; 0 timers short; 0 share off; 0 defer off; 0 kill g1 +3659; 2511 kill g2 +3988; 2612 pause "
        "g3 +2541; 8619 pause g2 +4068; 9481 roam c3; 11728 rekey c3 ike",
    ),
    "restarted owner without clients repeats a lost release": (
        26000376,
        "g5 c15; 0 timers short; 0 share off; 0 defer off; 8597 cutoff g5 stream +2900; 9929 kill g2 +235; "
        "10014 charon g2 +294; 10841 oneway g2,g1 g5,g1,c3,c1,g4,g3 mesh,stream +7782",
    ),
    "stalled owner before the last one is notified": (
        22000179,
        "g5 c4; 0 timers short; 0 share off; 0 defer off; 0 tickets 1; 2162 crash g3 +6960; 5633 pause g2 "
        "+1487; 8239 suspend g5 +2116; 9831 crash g1 +6020",
    ),
    "owner drops its copy of a released client that was found elsewhere": (
        26000486,
        "g3 c1; 0 timers short; 0 share off; 0 defer off; 0 service route; 0 cutoff g3 all +3550; 2717 kill "
        "g3 +50; 3898 cutoff g2 mesh,stream +4291; 6851 kill g3 +4219; 9573 crash g2 +6510",
    ),
    "activation is repeated after a corrected message ID": (
        31000137,
        "g5 c5; 0 timers short; 0 share off; 0 arm off; 0 stall g3 +3639; 0 defer 1000; 1557 interrupt any "
        "import 10 fail +1341; 1711 weather loss=20 late=30 late_ms=2000 corrupt=5 +1913; 3747 rekey c4 "
        "esp; 5577 pause g4 +1565; 5648 divide g3,g4,c5,c4,c2|g1,g2,g5,c1,c3 +1167; 5780 kill g1 +3108; "
        "5974 refuse g2 limits EAGAIN 5; 6298 roam c1; 8389 oneway g1,g5,g3,g2 g5,c1,c5,c3,g3 stream +4772; "
        "11282 refuse g3 limits ENOMEM 5; 11480 reconnect c1 g1; 11752 weather loss=20 double=15 late=30 "
        "late_ms=500 +2142; 11768 jump g1 600",
    ),
    "client with traffic stays although it ignores the check": (
        30000089,
        "g3 c5; 0 timers short; 0 share off; 0 arm off; 0 service lan; 0 oneway g2 g2,c5,c1,c4,g3,c3,g1 all "
        "+7277; 0 steps 500 +9240; 0 defer 1000; 0 forward 2; 978 crash g1 +577; 2134 burst c5 115020718; "
        "2211 reconnect c3 g3; 3926 rekey c2 ike; 4024 pause g3 +4745; 4254 kill g2 +4611; 4596 weather "
        "loss=3 late=30 late_ms=2000 corrupt=1 +7611; 7226 weather loss=8 double=15 late_ms=2000 corrupt=1 "
        "+2198; 7903 cutoff g3 all +5767; 8500 divide g3,g1,c3|g2,c1,c2,c4,c5 +358; 8565 kill g1 +898; 8629 "
        "replay c3; 8659 linger g2 +4768; 9556 roam c5; 9744 pause g1 +5779; 10128 reconnect c3 g3; 11494 "
        "charon g1 +3912",
    ),
    "found client is unblocked after a reclaim": (
        31000920,
        "g4 c4; 0 timers short; 0 share off; 0 arm off; 0 crash g4 +2453; 0 steps 50 +12253; 0 defer 4000; "
        "255 interrupt any remove 3 kill +3886; 375 drain g3 +5176; 751 kill g2 +3328; 1507 crash g1 +6518; "
        "1580 interrupt any restore 3 charon +1206; 1869 stall g1 +3003; 2582 crash g1 +6328; 2822 "
        "interrupt any import 1 stall +1667; 3224 refuse g3 add ESRCH 2; 5890 interrupt any remove 5 fail "
        "+1821; 6317 divide g1,g4,c2|g2,g3,c1,c3,c4 +5229; 6708 kill g1 +2487; 7345 kill g3 +583; 7798 "
        "charon g4 +936; 9875 burst c2 2205350; 10831 crash g2 +2823; 12211 rekey c3 esp",
    ),
    "removal deletes inherited SAs with replaced keys": (
        31000981,
        "g5 c4; 0 timers short; 0 share off; 0 arm off; 0 rekey c3 esp; 0 steps 50 +12031; 0 defer 4000; "
        "516 oneway g2 c2,c4,c3,g5,g2 mesh,stream +2351; 994 rekey c2 esp; 2686 kill g5 +412; 2743 "
        "interrupt any activate 1 kill +832; 3238 interrupt any activate 4 crash +1248; 4252 leave g5 "
        "+1361; 4505 interrupt any import 7 kill +2865; 5317 divide g2,g4,g5,g3,c1,c2|g1,c3,c4 +3336; 5666 "
        "drain g3 +4086",
    ),
    "installation deletes inherited SAs with replaced keys": (
        31000261,
        "g4 c5; 0 timers short; 0 share off; 0 arm off; 0 divide g4,g3,c5,c2,c3|g1,g2,c1,c4 +4335; 0 steps "
        "50 +8280; 0 defer 4000; 556 suspend g3 +2955; 1593 rekey c3 esp; 1929 kill g2 +1625; 2684 weather "
        "loss=1 double=5 late=30 late_ms=500 corrupt=1 +1048; 3496 cutoff g3 mesh,stream +6156; 4382 "
        "reconnect c4 g2; 5546 refuse g4 numbers ESRCH 3; 6011 refuse g2 numbers ENOMEM 1; 6033 drain g3 "
        "+6950; 6094 charon g4 +1069; 9353 kill g1 +1591",
    ),
    "copy of a released client is dropped after a partition": (
        30000937,
        "g4 c12; 0 timers short; 0 share off; 0 defer off; 0 service route; 0 leave g3 +3583; 414 oneway "
        "g4,g3 c2,g2,g1 mesh,stream +4454; 1543 suspend g3 +5247; 4576 divide g3,g4,g2,c1,c2|g1,c3,c4 "
        "+7873; 6451 kill g1 +922; 9031 stall g4 +2053; 10015 suspend g1 +5069; 10437 divide "
        "g2,c2,c4|g1,g3,g4,c1,c3 +5421",
    ),
    "SAs that are reinstalled for a roamed client reject its earlier packets": (
        33000848,
        "g3 c9; 0 timers short; 0 share off; 0 arm off; 0 service lan; 0 pause g1 +5409; 0 steps 500 "
        "+11753; 0 defer 4000; 0 forward 2; 1664 divide g3,c2|g1,g2,c1,c3,c4,c5 +4112; 2086 roam c1; 2543 "
        "crash g2 +2850; 4368 drain g1 +5839; 6309 weather double=5 late=30 late_ms=80 corrupt=1 +7662; "
        "6435 oneway g3,g2 c5,c1,c2,g1,c3,g2 ike +462",
    ),
    "replica that restarts behind a partition is not expected to have a copy": (
        33000585,
        "g5 c15; 0 timers short; 0 share off; 0 defer off; 0 service route; 0 stall g1 +633; 1531 weather "
        "loss=20 double=15 late_ms=80 corrupt=1 +3800; 1759 interrupt any renumber 1 crash +627; 2578 "
        "suspend g5 +2548; 2867 rekey c1 ike; 3472 cutoff g1 mesh +6651; 3475 oneway g3,g4,g2 "
        "c3,c1,g1,g5,c2,g3,g2 all +7705; 3881 crash g3 +8255; 4088 interrupt any install 1 kill +1028; 8556 "
        "crash g1 +7899",
    ),
    "client that was asked in vain is still reclaimed from a dead standby": (
        7858,
        "g4 c5; 0 timers short; 0 share off; 0 defer off; 0 crash g1 +6454; 647 rekey c1 ike; 2696 divide "
        "g2,c4,c3,c2,c1|g1,g3,g4,c5 +4196; 3111 replay c3; 3448 divide g1,g4,g2,c5,c1,c2|g3,c3,c4 +3497; "
        "4225 rekey c5 esp; 4671 refuse g1 add EEXIST 3; 5407 kill g2 +1523; 6879 weather loss=8 double=15 "
        "late=30 late_ms=2000 +2231; 6935 kill g2 +903; 7450 rekey c4 esp; 9760 crash g4 +7021; 11456 drift "
        "g3 -500; 11459 burst c2 70012590",
    ),
    "replica that refuses a released client hears of its release": (
        3933,
        "g3 c5; 0 timers short; 0 share off; 0 defer off; 0 drain g2 +1800; 1151 drain g3 +80; 1570 crash "
        "g3 +1378; 2951 divide g1,c1|g2,g3,c2,c3,c4,c5 +3361; 3411 crash g2 +90; 6603 divide "
        "g2,g3,c4|g1,c1,c2,c3,c5 +1700; 7822 crash g1 +1782; 8647 rekey c3 ike; 11318 leave g2 +1845",
    ),
    "ignored request waits for the IKE daemon's own": (
        4029,
        "g3 c4; 0 timers short; 0 share off; 0 defer off; 0 rekey c1 ike; 0 rekey c2 ike; 0 rekey c3 ike; 0 "
        "rekey c4 ike; 2000 divide g1,c2,c3,c1|g2,g3,c4 +6682; 2011 leave g1 +60; 7025 kill g3 +2300",
    ),
    "found site is known to replicas by its IKE_SA": (
        3116,
        "g4 c4; 0 timers short; 0 share off; 0 defer off; 0 kill g1 +4198; 898 rekey c1 ike; 944 cutoff g3 "
        "mesh,stream +5086; 1042 charon g3 +492; 3079 rekey c4 ike; 4275 pause g3 +4615; 7507 crash g3 "
        "+5518; 7762 divide g2,g1,c3|g3,g4,c1,c2,c4 +5473; 10434 crash g2 +2631; 11000 leave g4 +5552; "
        "11742 refuse g2 block ESRCH 3",
    ),
    "owner hears of a standby that has let the client go": (
        10095,
        "g4 c5; 0 timers short; 0 share off; 0 defer off; 0 service route; 0 divide "
        "g2,g1,c1,c4|g3,g4,c2,c3,c5 +4898; 872 divide g3,g4,c1,c5,c4|g1,g2,c2,c3 +1982; 1468 drain g1 "
        "+8338; 2874 crash g2 +4780",
    ),
    "replica drops the old copy of a found client": (
        24000788,
        "g3 c4; 0 timers short; 0 share off; 0 arm off; 0 rekey c1 ike; 0 rekey c2 ike; 0 rekey c3 ike; 0 "
        "rekey c4 ike; 0 defer 1000; 2000 crash g1 +7649; 2720 refuse g2 add ENOMEM 2; 3136 refuse g2 block "
        "ENOMEM 3; 7027 suspend g3 +4353; 7808 roam c3; 10447 kill g3 +2257; 12404 drain g1 +6583; 13994 "
        "crash g3 +856",
    ),
    "held client is tried at once when its owner has nothing of it": (
        100108,
        "g3 c4; 0 timers short; 0 share off; 0 defer off; 0 stall g1 +1899; 1542 charon g1 +3878; 1563 "
        "burst c1 42688; 1960 suspend g2 +499; 2356 kill g3 +790; 2460 replay c4; 2573 crash g3 +1904; 3853 "
        "crash g1 +7981; 4754 rekey c2 ike; 5037 weather loss=3 double=15 late=10 late_ms=80 +8951; 6092 "
        "oneway g2,g3 c3,c2,g2 all +3061; 6598 charon g2 +3730; 8451 kill g2 +472; 8496 divide "
        "g2,c2,c4|g1,g3,c1,c3 +7602; 10654 divide g3,c3,c4|g1,g2,c1,c2 +5808; 11091 roam c3; 11222 oneway "
        "g3,g2 c1,g1,g3,c3,c4 esp +2738; 11223 replay c2",
    ),
    "takeover starts again when its copy gets a new IKE_SA": (
        20000139,
        "g3 c9; 0 timers short; 0 share off; 0 defer off; 0 service lan; 0 forward 64; 9876 divide "
        "g2,g3,c1,c2|g1,c3 +7113; 11464 rekey c2 ike",
    ),
    "client heard at a new address gets every retransmission": (
        20000070,
        "g5 c15; 0 timers short; 0 share off; 0 defer off; 0 service lan; 0 cutoff g2 stream +7835; 0 "
        "forward 2; 848 divide g4,c2|g1,g2,g3,g5,c1,c3,c4 +6828; 2412 weather loss=8 late=10 late_ms=500 "
        "corrupt=1 +2889; 4694 interrupt any remove 6 stall +3138; 5751 oneway g2,g1,g5,g4 g1,c1,g4 all "
        "+6106; 5872 crash g5 +6066; 7348 suspend g3 +1231; 8145 roam c1; 9635 kill g2 +4201; 10843 cutoff "
        "g1 mesh +4322",
    ),
    "client that is activated after a timeout is rekeyed": (
        50000065,
        "g4 c5; 0 timers short; 0 tickets 0; 0 roam c3; 0 steps 3000 +12279; 0 defer 100; 187 interrupt any "
        "import 2 kill +2710; 334 interrupt any restore 1 fail +3747; 728 weather double=5 late=30 "
        "late_ms=500 corrupt=1 +8488; 1159 suspend g4 +571; 2218 drain g4 +8666; 2332 charon g3 +2514; 2474 "
        "crash g1 +2383; 2719 weather loss=3 double=5 late=10 late_ms=500 corrupt=5 +8527; 2937 interrupt "
        "any activate 3 hang +3357; 6223 crash g4 +1893; 9524 cutoff g2 mesh +3451; 9551 rekey c1 ike; "
        "10178 burst c5 2748102; 10300 cutoff g4 mesh +2076; 11644 rekey c3 esp",
    ),
    "restarted holder of a static address sends no request without a path": (
        50000026,
        "g4 c2; 0 timers short; 0 service lan; 0 leave g3 +4435; 0 steps 500 +11068; 0 defer 4000; 0 quirk "
        "c2 no-rekey; 0 forward 1; 74 weather loss=8 late_ms=80 +3570; 234 burst c2 2548327; 347 interrupt "
        "any activate 2 kill +2641; 453 charon g1 +2355; 790 cutoff g2 all +7864; 1200 leave g3 +1024; 2380 "
        "crash g1 +1011; 2925 linger g1 +1864; 2988 oneway g4,g1 c1,g4,g1,g3 ike +7582; 3403 interrupt any "
        "restore 6 fail +1247; 3598 rekey c2 esp; 3628 crash g1 +7514; 4743 interrupt any forward 1 crash "
        "+3596; 5154 interrupt any remove 2 crash +2559; 5527 interrupt any remove 2 stall +138; 7279 kill "
        "g4 +459; 7696 stall g3 +3620; 8673 leave g3 +4462; 9968 deny g2 +626; 11458 waver g2 700 +4408",
    ),
    "contest ends when the rival no longer has the client": (
        200074,
        "g3 c5; 0 timers short; 0 share off; 0 defer off; 0 rekey c1 ike; 0 rekey c2 ike; 0 rekey c3 ike; 0 "
        "rekey c4 ike; 0 rekey c5 ike; 2000 refuse g2 limits ENOMEM 1; 4593 suspend g3 +1430; 5534 divide "
        "g1,c2,c1,c5|g2,g3,c3,c4 +1713; 5669 rekey c3 esp; 6402 kill g2 +4217; 7940 oneway g3 g2,g1,c1,c2 "
        "all +6278; 8042 divide g1,c3,c4|g2,g3,c1,c2,c5 +7698; 8464 kill g1 +4642; 9641 roam c3; 10060 kill "
        "g1 +2254; 10844 divide g1,c2,c5|g2,g3,c1,c3,c4 +4277; 11503 crash g2 +533; 11993 drain g1 +4377",
    ),
    "cached response does not confirm another address": (
        1,
        "g2 c1; 0 timers short; 0 share off; 0 defer off; 0 service route; 0 deny g2 +13000; 0 oneway c1 g2 "
        "ike +14000; 100 crash g1 +25000",
    ),
    "client that roamed before it was released is redirected where it is": (
        10357,
        "g5 c5; 0 timers short; 0 share off; 0 defer off; 0 service route; 0 oneway g4,g3,g2,g1 g4,c1 all "
        "+6304; 1784 cutoff g1 mesh,stream +5467; 5950 roam c1",
    ),
    "roamed client is redirected at once when it speaks to its address": (
        5117,
        "g5 c2; 0 timers short; 0 share off; 0 defer off; 0 service route; 0 weather late=30 late_ms=500 "
        "corrupt=5 +3572; 1325 return 1000; 1550 kill g3 +1905; 2873 divide g1,g3,c2|g2,g4,g5,c1 +2698; "
        "2927 crash g4 +2326; 5560 roam c2; 5824 leave g4 +4522; 6189 replay c1; 10028 charon g4 +690; "
        "11968 oneway g5,g3 g1,c2,g5,g4 ike +4581",
    ),
}


@pytest.mark.parametrize("is_swapped", [False, pytest.param(True, marks=pytest.mark.long)])
@pytest.mark.parametrize("name", RUNS)
def test_schedule_breaks_no_promise(name: str, is_swapped: bool) -> None:
    seed, schedule = RUNS[name]
    armed = is_armed(parse_schedule(schedule)) != is_swapped
    for store in ("", "0 nostore") if " kill " in schedule or " leave " in schedule else ("",):
        outcome = run_schedule(with_standby(parse_schedule(f"{schedule}; {store}"), armed=armed), seed)
        assert not outcome.problem
        assert outcome.cluster.paths.can_arm == armed


@pytest.mark.parametrize(("seed", "armed"), [(20000067, False), (20000068, True), (20000067, True)])
def test_three_holders_of_one_address_break_no_promise(seed: int, armed: bool) -> None:
    _, schedule = RUNS["client heard at a new address gets every retransmission"]
    assert not run_schedule(with_standby(parse_schedule(schedule), armed=armed), seed).problem


def test_sleeping_client_keeps_its_new_connection_while_gossipsa_restarts_at_both() -> None:
    schedule = (
        "g5 c4; 0 service route; 0 rekey c2 ike; 0 defer off; 0 quirk c2 nat; 2879 burst c3 11767; "
        "6611 leave g3 +4213; 7045 rekey c1 esp; 8410 reconnect c3 g2; 8501 sleep c3 +16803; "
        "10256 leave g2 +4058"
    )
    assert not play(schedule, 1798997667).problem


def test_android_gets_only_the_delete_of_a_child_sa_that_its_former_owner_has_rekeyed() -> None:
    phones = "".join(f"0 quirk c{number} nat; 0 quirk c{number} android; " for number in range(1, 5))
    schedule = (
        f"g4 c4; 0 service sites; {phones}722 sleep c3 +2540; 2517 charon g1 +7009; 3314 rekey c2 ike; "
        "3649 lose to c3 1; 5684 lose from c1 2; 7776 receive c1 +16590; 7825 lose to c2 5; "
        "9502 lose from c4 2; 11973 sleep c4 +16208; 17859 divide g1,g2|g3,g4 +1253"
    )
    assert not play(schedule, 1798997738).problem


@pytest.mark.parametrize("seed", [1, 3])
def test_rekey_that_a_stalled_gateway_and_its_successor_both_answer(seed: int) -> None:
    schedule = "g2 c1; 0 service lan; 0 quirk c1 host; 500 pause g1 +1000; 490 rekey c1 esp; 9000 nofilter g1"
    assert not play(schedule, seed).problem


def test_restarted_owner_gets_the_record_of_a_client_that_is_being_taken_over() -> None:
    schedule = (
        "g2 c2; 0 service route; 589 sleep c2 +13356; 7888 divide g1,c2|g2,c1 +4131; 8182 leave g2 +5092"
    )
    assert not play(f"{schedule}; 0 nostore", 1799300005).problem


def test_deferred_import_of_an_abandoned_connection_leaves_the_traffic_to_the_next_one() -> None:
    schedule = "g3 c3; 0 tickets 1; 0 defer 4000; 500 cutoff g3 all +2038; 1500 reconnect c3 g3"
    assert not play(schedule, 1799300292).problem


def test_takeover_starts_again_for_a_client_that_roamed_into_a_nat_behind_a_partition() -> None:
    schedule = (
        "g2 c4; 0 service route; 0 divide g1,c2,c3,c1|g2,c4 +6957; 0 steps 3000 +12648; 0 defer 4000; "
        "0 quirk c1 nat; 0 quirk c2 nat; 0 quirk c3 nat; 218 lose to c4 4; 447 sleep c1 rebind +22261; "
        "1205 oneway g2 c1,c3,g1 ike +4252; 1983 sleep c3 +16653; 4616 roam c4 nat; 6589 rebind c3; "
        "11309 sleep c2 rebind +12121"
    )
    assert not play(schedule, 1799700131).problem


def test_stale_owner_does_not_revive_a_session_that_was_terminated_while_gossipsa_was_down() -> None:
    schedule = (
        "g2 c3; 0 service lan; 0 steps 500 +9544; 0 defer off; 0 quirk c3 nat; 0 forward 64; "
        "9 receive c1 +19388; 4600 interrupt any install 1 charon +2794; 5515 cutoff g2 all +1930; "
        "7277 kill g1 +2315; 9043 roam c3 public; 9060 terminate c2 force"
    )
    assert not play(f"{schedule}; 0 nostore", 1799800073).problem


def test_last_response_of_an_abandoned_connection_is_no_move() -> None:
    schedule = (
        "g4 c5; 0 service route; 0 steps 500 +11152; 0 defer 1000; 0 quirk c1 nat; 0 quirk c2 nat; "
        "0 quirk c3 nat; 1019 roam c2 public; 2372 rekey c2 esp; 2538 idle c4 +1246; 3242 crash g1 +5408; "
        "5439 kill g4 +4302; 5865 lose to c2 1; 8314 roam c4 nat; 8971 reconnect c5 g3; 9206 rebind c3; "
        "11750 sleep c1 rebind +16103"
    )
    assert not play(schedule, 1799800055).problem


def test_rekey_waits_for_a_request_that_arrived_during_the_takeover() -> None:
    schedule = (
        "g3 c2; 0 service lan; 0 defer 1000; 0 timers short; 0 quirk c2 no-path-test; 0 quirk c2 android; "
        "0 quirk c1 nat; 0 forward 2; 110 rebind c1; 1682 sleep c2 +3226; 2762 leave g3 +3830; "
        "2834 leave g3 +3447; 3875 crash g2 +845; 5684 receive c1 +3915"
    )
    assert not play(schedule, 1799800169).problem


def test_termination_holds_if_the_client_answers_the_delete_from_its_cache() -> None:
    schedule = (
        "g3 c5; 0 defer 4000; 0 timers short; 745 burst c4 3261384; 1272 idle c4 +2522; 2311 rekey c3 ike; "
        "2593 cutoff g3 all +4697; 3630 rekey c2 ike; 3797 break g1,g2,g3 link +2764; 4677 pause g3 +2696; "
        "6732 terminate c1 gently everywhere"
    )
    assert not play(schedule, 1799800200).problem


def test_path_probes_use_up_no_block_of_the_search_for_a_message_id() -> None:
    assert not play("g2 c1; 0 service route; 500 corrupt c1 id; 700 drain g1 +5000", 3).problem


def test_takeover_by_ticket_ends_when_the_restarted_owner_has_the_client_under_the_same_id() -> None:
    assert not play("g2 c1; 0 tickets 0; 500 kill g1 +3000; 1800 divide g2|g1,c1 +5000", 3).problem


def test_found_session_that_has_ended_is_not_presumed_from_a_former_owner() -> None:
    schedule = (
        "g2 c5; 0 service lan; 0 roam c4; 0 defer 100; 0 quirk c5 android; 0 quirk c4 nat; 0 quirk c5 "
        "nat; 0 forward 1; 763 kill g2 +4196; 6633 roam c3 nat; 7021 rebind c5; 8315 divide "
        "g2,c3,c1,c5|g1,c2,c4 +3836; 8909 sleep c4 rebind +10121; 8997 leave g1 +4513; 8997 before remove "
        "2 terminate c2 gently; 11193 rekey c4 ike"
    )
    assert not play(schedule, 1800000291).problem


def test_requests_that_waited_through_a_stall_raise_no_alarm() -> None:
    schedule = (
        "g5 c3; 0 service lan; 0 roam c2; 0 steps 50 +10835; 0 defer off; 0 forward 8; 2430 receive c3 "
        "+23772; 2656 interrupt any activate 1 stall +1665; 2932 kill g3 +1893; 5989 roam c3 nat; 6190 "
        "rekey c2 esp; 6687 crash g2 +5660; 7943 idle c2 +21710; 9320 reconnect c2 g3"
    )
    assert not play(schedule, 1800000031).problem


def test_request_that_another_holder_has_overtaken_is_not_encrypted_again(monkeypatch) -> None:
    schedule = (
        "g4 c12; 0 service lan; 0 defer off; 0 quirk c1 no-cookie; 0 quirk c1 android; 0 quirk c1 nat; 0 "
        "forward 2; 985 replay c2; 1978 burst c2 14315945; 3135 crash g4 +5113; 3765 divide "
        "g1,g4,g2,c2|g3,c1 +7808; 4104 reconnect c2 g1; 5984 rekey c1 ike; 11573 disconnect c4 g3"
    )
    taken, take = [], SequentialIvs.take
    monkeypatch.setattr(SequentialIvs, "take", lambda *each: taken.append(take(*each)) or taken[-1])
    assert not play(schedule, 1800000006).problem
    assert set(taken) == {True}


def test_delete_that_the_client_has_confirmed_ends_the_session_on_a_former_owner_too() -> None:
    schedule = (
        "g2 c5; 0 tickets 1; 0 roam c4; 0 defer 100; 0 quirk c5 android; 8315 divide g2,c3,c1,c5|g1,c2,c4 "
        "+3836; 8997 leave g1 +4513; 8997 before remove 2 terminate c2 gently; 10538 leave g1 +1953; "
        "11193 rekey c4 ike"
    )
    assert not play(schedule, 1800000291).problem


def test_rekey_of_the_ike_sa_waits_for_the_delete_of_a_replaced_child_sa() -> None:
    schedule = (
        "g4 c5; 0 tickets 0; 0 steps 3000 +10825; 0 defer 100; 0 quirk c5 android; 0 quirk c1 android; "
        "3411 receive c3 +19594; 9220 suspend g1 +5657; 9507 reconnect c5 g3; 10258 kill g3 +4199; 10375 "
        "crash g1 +956; 10524 terminate c4 gently everywhere"
    )
    assert not play(schedule, 1800000089).problem


def test_liveness_probes_take_no_room_from_the_requests_of_released_clients() -> None:
    schedule = (
        "g3 c2; 0 jump g3 30000; 0 defer 4000; 0 timers short; 0 service lan; 649 drain g3 +5885; 1046 "
        "suspend g1 +2941; 1048 drain g2 +6228; 1564 charon g2 +3039; 3112 slow g2 40 +2154"
    )
    assert not play(schedule, 1800100090).problem


def test_silent_move_that_shows_only_long_after_its_drain_counts_as_planned() -> None:
    faults = "0 crash g1 +2000; 9000 sleep c1 +30000; 10000 drain g2 +3000"
    assert not play(f"g2 c1; 0 service lan; 0 timers short; {faults}", 1800100072).problem


def test_holder_may_send_although_a_resumed_gateway_is_first_to_hear_the_client() -> None:
    schedule = (
        "g3 c4; 0 service route; 0 oneway g3,g2 g2,g3 all +7933; 0 defer off; 0 quirk c3 no-path-test; 0 "
        "quirk c2 no-rekey; 0 quirk c4 android; 0 quirk c3 no-rekey; 0 quirk c1 android; 0 quirk c2 nat; 0 "
        "quirk c4 nat; 1443 refuse g3 add EAGAIN 5; 3507 kill g3 +3095; 5263 suspend g1 +4664; 7818 drain "
        "g2 +6489"
    )
    assert run_schedule(parse_schedule(schedule), 1800100196).violation is None
