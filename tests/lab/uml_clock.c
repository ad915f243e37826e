/* Gives user-mode Linux a clock of its own, which does not depend on the machine's load.
 *
 * While the guest works, its clock follows the processor time that it gets, divided by SLOWDOWN.
 * When it has nothing to do, the clock jumps to its next timer. Without IS_VIRTUAL, it is the machine's clock,
 * divided by SLOWDOWN. CLOCK_FILE gets the guest's seconds, and the guest pauses while the lab locks that file.
 *
 * The guest's kernel reads clock_gettime, sets one timer and idles in sigsuspend. All are preloaded into linux.uml.
 */
#define _GNU_SOURCE
#include <dlfcn.h>
#include <errno.h>
#include <fcntl.h>
#include <signal.h>
#include <sys/file.h>
#include <time.h>
#include <unistd.h>
#include <x86intrin.h>

#define TRUSTED_NS 1000000 /* For this long, the machine's clock stands in for processor time. */
#define PIDS_MAX (1 << 22)
#define RAN_MAX 64

static int (*real_gettime)(clockid_t, struct timespec *);
static int (*real_settime)(timer_t, int, const struct itimerspec *, struct itimerspec *);
static int (*real_suspend)(const sigset_t *);
static long long started[2], published_s, unlocked_s;
static int clock_file;

static long long worked, skipped, counted_at, used_by[PIDS_MAX];
static volatile long long told, alarm_at;
static volatile int is_counting;
static pid_t ran[RAN_MAX], running;
static int ran_count;
static timer_t guest_timer;

static long long nanoseconds(const struct timespec *time)
{
    return time->tv_sec * 1000000000LL + time->tv_nsec;
}

static struct timespec time_of(long long nanoseconds)
{
    return (struct timespec){.tv_sec = nanoseconds / 1000000000, .tv_nsec = nanoseconds % 1000000000};
}

static long long read_clock(clockid_t clock)
{
    struct timespec now;

    return real_gettime(clock, &now) ? 0 : nanoseconds(&now);
}

/* Returns the processor time that a process has used since the last call. 0 is the guest's kernel. */
static long long newly_used(pid_t pid)
{
    long long before = used_by[pid];
    int saved = errno;

    used_by[pid] = read_clock((clockid_t)(~(unsigned)pid << 3 | 2));
    errno = saved;
    return used_by[pid] - (used_by[pid] < before ? 0 : before);
}

/* Returns the nanoseconds since the guest's start, and notes a process that is about to run. */
static long long guest_time(pid_t next)
{
    if (!IS_VIRTUAL)
        return (read_clock(CLOCK_MONOTONIC) - started[CLOCK_MONOTONIC]) / SLOWDOWN;
    /* A signal handler has interrupted this function. */
    if (is_counting)
        return told += 256;
    is_counting = 1;
    __atomic_signal_fence(__ATOMIC_SEQ_CST);
    long long now = read_clock(CLOCK_MONOTONIC);
    if (now - counted_at > TRUSTED_NS || ran_count == RAN_MAX) {
        worked += newly_used(0);
        while (ran_count)
            worked += newly_used(ran[--ran_count]);
        ran[ran_count++] = running;
        counted_at = now;
    }
    if (next && next != running)
        ran[ran_count++] = running = next;
    now = (worked + now - counted_at) / SLOWDOWN + skipped;
    if (now > told)
        told = now;
    if (told / 1000000000 > published_s) {
        published_s = told / 1000000000;
        (void)!pwrite(clock_file, &published_s, sizeof published_s, 0);
    }
    __atomic_signal_fence(__ATOMIC_SEQ_CST);
    is_counting = 0;
    return told;
}

/* Returns what a process finds in its GS base as it resumes: the time, and 12 bits that tell its age. */
unsigned long clock_stamp(pid_t pid)
{
    return (guest_time(pid) & 0x3ffffffff000) | (__rdtsc() >> 18 & 0xfff);
}

__attribute__((constructor)) static void start_clock(void)
{
    real_gettime = dlsym(RTLD_NEXT, "clock_gettime");
    real_settime = dlsym(RTLD_NEXT, "timer_settime");
    real_suspend = dlsym(RTLD_NEXT, "sigsuspend");
    clock_file = open(CLOCK_FILE, O_WRONLY | O_CLOEXEC);
    started[CLOCK_REALTIME] = read_clock(CLOCK_REALTIME);
    started[CLOCK_MONOTONIC] = read_clock(CLOCK_MONOTONIC);
}

int clock_gettime(clockid_t clock, struct timespec *now)
{
    if (clock != CLOCK_REALTIME && clock != CLOCK_MONOTONIC)
        return real_gettime(clock, now);
    *now = time_of(started[clock] + guest_time(0));
    return 0;
}

/* Only a timer interrupt sets the next one, so a lost signal would stop the guest for good. A spare one is harmless. */
static void start_spare_timer(void)
{
    static int is_started;
    timer_t spare;

    if (!is_started && (is_started = !timer_create(CLOCK_MONOTONIC, NULL, &spare)))
        real_settime(spare, 0, &(struct itimerspec){.it_interval.tv_sec = 1, .it_value.tv_sec = 1}, NULL);
}

/* On a busy machine the timer fires early by the guest's clock. The guest then just sets it again. */
int timer_settime(timer_t timer, int flags, const struct itimerspec *wanted, struct itimerspec *old)
{
    long long first = nanoseconds(&wanted->it_value), interval = nanoseconds(&wanted->it_interval);
    struct itimerspec slower = {.it_interval = time_of(interval * SLOWDOWN), .it_value = time_of(first * SLOWDOWN)};

    start_spare_timer();
    guest_timer = timer;
    alarm_at = first && !interval ? guest_time(0) + first : 0;
    return real_settime(timer, flags, &slower, old);
}

/* The guest has blocked SIGALRM, and has seen that its timer still runs. */
int sigsuspend(const sigset_t *mask)
{
    if (unlocked_s != published_s) {
        unlocked_s = published_s;
        while (flock(clock_file, LOCK_SH) && errno == EINTR)
            ;
        flock(clock_file, LOCK_UN);
    }
    if (alarm_at && IS_VIRTUAL) {
        long long left = alarm_at - guest_time(0);

        skipped += left > 0 ? left : 0;
        alarm_at = 0;
        real_settime(guest_timer, 0, &(struct itimerspec){0}, NULL);
        raise(SIGALRM);
    }
    return real_suspend(mask);
}
