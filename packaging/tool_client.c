/* What agents call in each monitor (crm_attribute, attrd_updater, crm_master, crm_mon, crm_node, crm_resource, cibadmin -Q), without
 * the time that Python takes to start: the manager answers, this prints.
 *
 * The words of the call go to the manager as `tool.call` (src/standfast/api/api_protocol.py). Whatever surprises here (another
 * form of call, a file in the cluster's place, no manager, an old or a hung one, an output that is closed or full) makes this
 * process the tool in Python, with the same arguments: it says what is wrong. A call may so be carried out twice; the manager
 * answers none for which that would matter. */

#define _GNU_SOURCE /* memfd_create, SCHED_RESET_ON_FORK, CPU_COUNT */
#include <fcntl.h>
#include <sched.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/resource.h>
#include <sys/socket.h>
#include <sys/stat.h>
#include <sys/un.h>
#include <unistd.h>

#ifndef TOOLS /* where the tools in Python are */
#define TOOLS "/usr/lib/standfast/bin"
#endif
#ifndef ANSWER_S /* a manager that takes longer is hung; the tool in Python waits for another minute */
#define ANSWER_S 10
#endif
#define FOREMOST_NICE (-15) /* as host/process_priority.py, which says why */

enum { WORDS_BYTES = 4096, REQUEST_BYTES = 1 << 20, REPLY_BYTES = 1 << 20 };

extern char **environ;

struct text { /* grows to its end, then `full` stays set */
  char bytes[REQUEST_BYTES];
  size_t length;
  int full;
};

static void add(struct text *text, const char *more) {
  size_t length = strlen(more);
  if (length >= sizeof text->bytes - text->length) {
    text->full = 1;
    return;
  }
  memcpy(text->bytes + text->length, more, length + 1);
  text->length += length;
}

static void add_character(struct text *text, char value) { /* of a JSON string; what is not printable ASCII is no plain call */
  char one[] = {value, 0};
  if (value < ' ' || value > '~') text->full = 1;
  if (value == '"' || value == '\\') add(text, "\\");
  add(text, one);
}

static void add_string(struct text *text, const char *value) {
  add(text, "\"");
  for (; *value; value++) add_character(text, *value);
  add(text, "\"");
}

static void add_variable(struct text *text, const char *before, const char *name) {
  const char *value = getenv(name);
  add(text, before);
  add_string(text, value ? value : "");
}

static int cib_variables(void) { /* CIB_file, CIB_shadow, CIB_user, ...: another CIB than the cluster's, or less of it */
  int found = 0;
  for (char **entry = environ; *entry; entry++)
    if (!strncmp(*entry, "CIB_", 4)) found++;
  return found;
}

static int keep_pipe(void) { /* a pipe that CIB_file names becomes a file: the tool in Python may have to read it again; -1 without one */
  const char *path = getenv("CIB_file");
  static char part[1 << 16];
  struct stat kind;
  ssize_t got;
  int pipe_end, kept;
  if (!path || sscanf(path, "/dev/fd/%d", &pipe_end) != 1 || pipe_end <= STDERR_FILENO) return -1;
  if (fstat(pipe_end, &kind) || !S_ISFIFO(kind.st_mode) || (kept = memfd_create("cib", MFD_CLOEXEC)) < 0) return -1;
  while ((got = read(pipe_end, part, sizeof part)) > 0)
    if (write(kept, part, (size_t)got) != got) break; /* no memory: what is cut off is not XML, and the tool says so */
  return dup2(kept, pipe_end);
}

static void add_piped_cib(struct text *text, int kept) {
  static char part[1 << 16];
  off_t at = 0;
  ssize_t got;
  add(text, ",\"cib\":\"");
  for (; !text->full && (got = pread(kept, part, sizeof part, at)) > 0; at += got)
    for (ssize_t next = 0; next < got; next++)
      if (part[next] == '\n')
        add(text, "\\n");
      else
        add_character(text, part[next]);
  add(text, "\"");
}

static void raise_priority(void) { /* as use_interactive_priority in host/process_priority.py */
  struct sched_param normal = {0}, lowest = {1};
  cpu_set_t processors;
  int is_only_one = !sched_getaffinity(0, sizeof processors, &processors) && CPU_COUNT(&processors) == 1;
  if (getpriority(PRIO_PROCESS, 0) > 0 || setpriority(PRIO_PROCESS, 0, FOREMOST_NICE)) return;
  if (is_only_one || getenv("OCF_RESOURCE_INSTANCE") || sched_setscheduler(0, SCHED_RR | SCHED_RESET_ON_FORK, &lowest))
    sched_setscheduler(0, SCHED_OTHER | SCHED_RESET_ON_FORK, &normal);
}

static int ask(const struct text *request, char *reply) { /* one line for one line; 0 when there is none */
  const char *folder = getenv("STANDFAST_RUN_DIR");
  struct sockaddr_un place = {.sun_family = AF_UNIX};
  struct timeval limit = {.tv_sec = ANSWER_S};
  int length = snprintf(place.sun_path, sizeof place.sun_path, "%s/manager.sock", folder ? folder : "/run/standfast");
  int line = socket(AF_UNIX, SOCK_STREAM | SOCK_CLOEXEC, 0);
  size_t length_of_reply = 0;
  ssize_t got;
  if (line <= STDERR_FILENO) return 0; /* a standard stream is closed: the socket would take its place */
  if (length < 0 || (size_t)length >= sizeof place.sun_path) return 0;
  setsockopt(line, SOL_SOCKET, SO_SNDTIMEO, &limit, sizeof limit); /* it bounds connect(2), too: socket(7) */
  setsockopt(line, SOL_SOCKET, SO_RCVTIMEO, &limit, sizeof limit);
  if (connect(line, (struct sockaddr *)&place, sizeof place)) return 0;
  if (send(line, request->bytes, request->length, MSG_NOSIGNAL) != (ssize_t)request->length) return 0;
  do {
    got = recv(line, reply + length_of_reply, REPLY_BYTES - 1 - length_of_reply, 0);
    if (got < 1) return 0;
    length_of_reply += (size_t)got;
  } while (reply[length_of_reply - 1] != '\n');
  reply[length_of_reply] = 0;
  return 1;
}

static char *read_string(char **rest, const char *before) { /* a JSON string behind these characters, in place; or NULL */
  size_t length = strlen(before);
  char *start = *rest + length, *to = start, *from = start;
  if (strncmp(*rest, before, length)) return NULL;
  for (; *from != '"'; from++) {
    if (*from < ' ' || *from > '~') return NULL;
    if (*from == '\\') {
      from++;
      if (!*from || !strchr("\"\\n", *from)) return NULL;
      *to++ = *from == 'n' ? '\n' : *from;
    } else
      *to++ = *from;
  }
  *rest = from + 1;
  *to = 0;
  return start;
}

static int print(int stream, const char *text) {
  size_t left = strlen(text);
  while (left) {
    ssize_t written = write(stream, text, left);
    if (written < 1) return 0;
    text += written;
    left -= (size_t)written;
  }
  return 1;
}

static int warn(const char *tool, char *rest) { /* of a change that was made, but that too few disks hold so far */
  char *what, *why, *remedy;
  if (!(rest = strstr(rest, ",\"reports\":[{"))) return 1;
  if (!(rest = strstr(rest, ",\"what\":\"")) || !(what = read_string(&rest, ",\"what\":\""))) return 0;
  if (!(why = read_string(&rest, ",\"why\":\"")) || !(remedy = read_string(&rest, ",\"remedy\":\""))) return 0;
  return dprintf(STDERR_FILENO, "%s: %s: %s\n  %s\n", tool, what, why, remedy) > 0;
}

static int answered(int count, char **words, const char *tool) { /* the exit code, -1 when it is up to the tool in Python */
  static struct text request;
  static char reply[REPLY_BYTES];
  const char *expected = "{\"id\":1,\"ok\":true,\"exit_code\":";
  char *rest, *out, *err;
  int cib = -1;
  long code;

  /* Agents ask crm_mon about what `cibadmin -Q` has just said (crm_mon_no_validation in ocf-shellfuncs). */
  if (cib_variables() && (cib_variables() > 1 || strcmp(tool, "crm_mon") || (cib = keep_pipe()) < 0)) return -1;
  if (getenv("OCF_RESKEY_CRM_meta_container_attribute_target")) return -1; /* Python knows which node such an agent means. */
  add(&request, "{\"id\":1,\"verb\":\"tool.call\",\"words\":[");
  add_string(&request, tool);
  for (int at = 1; at < count; at++) {
    add(&request, ",");
    add_string(&request, words[at]);
  }
  add_variable(&request, "],\"node\":", "OCF_RESKEY_CRM_meta_on_node");
  add_variable(&request, ",\"resource\":", "OCF_RESOURCE_INSTANCE");
  if (request.length > WORDS_BYTES) return -1;
  if (cib >= 0) add_piped_cib(&request, cib);
  add(&request, "}\n");
  if (request.full || !ask(&request, reply)) return -1;
  if (strncmp(reply, expected, strlen(expected))) return -1;
  code = strtol(reply + strlen(expected), &rest, 10);
  if (!(out = read_string(&rest, ",\"out\":\"")) || !(err = read_string(&rest, ",\"err\":\""))) return -1;
  return print(STDOUT_FILENO, out) && print(STDERR_FILENO, err) && warn(tool, rest) ? (int)code : -1;
}

static int named_here(int count, char **words, const char *tool) { /* an agent asks for its node, which it was told: nobody is asked */
  const char *node = getenv("OCF_RESKEY_CRM_meta_on_node");
  if (count != 2 || !node || !*node || strcmp(tool, "crm_node")) return 0;
  return (!strcmp(words[1], "-n") || !strcmp(words[1], "--name")) && dprintf(STDOUT_FILENO, "%s\n", node) > 0;
}

static int is_asked(const char *tool, const char *first) { /* the others are only made foremost before Python starts */
  if (!strcmp(tool, "crm_mon")) return getenv("OCF_RESOURCE_INSTANCE") != NULL; /* people mostly want another form of it */
  if (!strcmp(tool, "cibadmin")) return !strcmp(first, "-Q") || !strcmp(first, "--query");
  static const char *const names[] = {"attrd_updater", "crm_attribute", "crm_master", "crm_node", "crm_resource"};
  for (size_t at = 0; at < sizeof names / sizeof *names; at++)
    if (!strcmp(tool, names[at])) return 1;
  return 0;
}

int main(int count, char **words) {
  char path[256];
  const char *slash = count ? strrchr(words[0], '/') : NULL, *tool = slash ? slash + 1 : count ? words[0] : "";
  int code;

  signal(SIGPIPE, SIG_IGN); /* a reader that has gone is a surprise like any other; Python ignores the signal, too */
  if (named_here(count, words, tool)) return 0;
  raise_priority();
  code = is_asked(tool, count > 1 ? words[1] : "") ? answered(count, words, tool) : -1;
  if (code >= 0) return code;
  if ((size_t)snprintf(path, sizeof path, "%s/%s", TOOLS, tool) < sizeof path) execv(path, words);
  perror(path);
  return 127;
}
